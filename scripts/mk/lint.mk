# SPDX-License-Identifier: Apache-2.0
# Static checks. Some read objects and programs, so everything is built first.
.PHONY: lint lint-check tidy format

lint: all ## check includes, format, headers, links, scripts and types, and new C files with clang-tidy
	$(Q)CC="$(CC)" CPPFLAGS="$(PACKAGE_FLAGS) $(CPPFLAGS)" scripts/lint/run $(BUILD) $(TIDY_FLAGS) $(INCLUDE_tests)

lint-check: ## test that lint finds a fault in a new file of each language (T=name)
	$(Q)$(RUN_SUITE).system.lint.run $(T)

# .clang-tidy has the checks.
TIDY_FILES = $(shell find src cmd -name '*.c' | sort)
TIDY_FLAGS = $(filter-out -MMD -MP $(WARN),$(call flags_with,-DLETHE_TEST_ASSERTIONS=1))
tidy: $(PLAIN)/gen/openapi_json.h $(PLAIN)/gen/ui_files.h ## look for bugs in src and cmd with clang-tidy (TIDY_FILES=)
	$(Q)scripts/install-deps build tidy
	$(Q)printf '%s\n' $(TIDY_FILES) | xargs -P $(JOBS) -I {} \
	    clang-tidy-19 --quiet {} -- -fno-caret-diagnostics $(TIDY_FLAGS)
	@echo "tidy: nothing found in $(words $(TIDY_FILES)) files"

format: ## format all source code
	$(Q)scripts/lint/check-format --fix
	$(Q)scripts/lint/check-python --fix
	$(Q)scripts/lint/check-typescript --fix
	$(Q)scripts/lint/check-go --fix

# The commands are those that make would run.
.PHONY: compile_commands.json
compile_commands.json: $(PLAIN)/gen/openapi_json.h $(PLAIN)/gen/ui_files.h ## write the compilation database for clangd
	$(Q)$(DRY_RUN) $(patsubst %.c,$(BUILD)/%.o,$(shell find src cmd tests -name '*.c')) | \
	    $(PYTHON) scripts/tools/compile-commands >$@
DRY_RUN = $(MAKE) --no-print-directory --always-make --dry-run
