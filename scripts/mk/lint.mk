# SPDX-License-Identifier: Apache-2.0
# Static checks. Some read objects and programs, so everything is built first.
.PHONY: lint format

lint: all ## check includes, format, headers, links and scripts
	$(Q)CC="$(CC)" CPPFLAGS="$(PACKAGE_FLAGS) $(CPPFLAGS)" scripts/lint/run $(BUILD)

format: ## format all source code
	$(Q)scripts/lint/check-format --fix
	$(Q)scripts/lint/check-python --fix
	$(Q)scripts/lint/check-typescript --fix

# The commands are those that make would run.
.PHONY: compile_commands.json
compile_commands.json: $(PLAIN)/gen/openapi_json.h $(PLAIN)/gen/ui_files.h ## write the compilation database for clangd
	$(Q)$(DRY_RUN) $(patsubst %.c,$(BUILD)/%.o,$(shell find src cmd tests -name '*.c')) | \
	    $(PYTHON) scripts/tools/compile-commands >$@
DRY_RUN = $(MAKE) --no-print-directory --always-make --dry-run
