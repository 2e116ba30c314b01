# SPDX-License-Identifier: Apache-2.0
# Fuzzers: one program per tests/fuzz/fuzz_<name>.c, with its corpus in tests/fuzz/corpus/<name>. `make fuzz`
# compiles the sources with clang; `make fuzz-replay` uses the objects of the unit tests.
#
#   make fuzz SECONDS=60          run each fuzzer for 60 s
#   make fuzz FUZZ="frame call"   only these
#   make fuzz-replay              run the corpora only, in the build with ASan and UBSan; needs no clang
#   make fuzz-merge               add new inputs of earlier runs to the corpora, and minimize them
#   make fuzz-seed                regenerate the corpora of binary formats
#   make fuzz-live                send damaged frames to running nodes
#   make fuzz-api REQUESTS=100000 send requests for every operation of the contract to three nodes with ASan and UBSan
#
# New inputs are written to $(BUILD)/fuzz/found, and crashes to $(BUILD)/fuzz/crash-*. To repeat a crash,
# run `build-address-undefined/fuzz/replay-<name> <file>`.
SECONDS ?= 10
FUZZ ?= $(sort $(patsubst tests/fuzz/fuzz_%.c,%,$(wildcard tests/fuzz/fuzz_*.c)))
CLANG ?= $(firstword $(shell command -v clang 2>/dev/null))
FUZZ_SANITIZE := address,undefined
FUZZ_HELPERS := tests/unit/node/helpers.c tests/unit/wire/values.c tests/unit/wire/probe.c tests/fuzz/judge.c \
                $(addprefix tests/unit/msg/,history.c model.c model_compare.c remote_probe.c rig.c transfer.c)
FUZZ_MODULES := config restore backup node $(filter-out net,$(NEED_node))
FUZZ_SOURCES := $(FUZZ_HELPERS) $(filter-out src/node/real/%,$(foreach module,$(FUZZ_MODULES),$(call sources,$(module)))) \
                $(addprefix src/http/,messages/batch.c messages/etag.c messages/message_input.c messages/payload.c \
                                      request/cursor.c request/json_fields.c request/path.c request/position.c request/query.c request/reply.c request/tokens.c) \
                $(wildcard tests/lib/c/mem*.c tests/lib/c/world*.c)
FUZZ_CFLAGS = -std=gnu11 -g -O1 -fno-omit-frame-pointer $(WARN) -D_GNU_SOURCE -DLETHE_VERSION='"$(VERSION)"' $(TEST_FLAGS) \
              -Isrc -I. -iquote tests/lib/c $(PACKAGE_FLAGS) -MMD -MP -fno-sanitize-recover=all
FUZZ_LIBS = -Wl,--as-needed $(call libs,base sys store backup config certificate http tests)
FUZZ_OBJECTS := $(FUZZ_SOURCES:%.c=$(BUILD)/fuzz/clang/%.o)

# Depends on this file, because a source added to the list may be older than the archive.
$(BUILD)/fuzz/clang.a: $(FUZZ_OBJECTS) scripts/mk/fuzz.mk
	$(archive)

$(BUILD)/fuzz/clang/%.o: %.c
	@mkdir -p $(@D)
	$(say) CLANG $<
	$(Q)$(CLANG) $(FUZZ_CFLAGS) -fsanitize=fuzzer-no-link,$(FUZZ_SANITIZE) -c -o $@ $<

$(BUILD)/fuzz/fuzz-%: $(BUILD)/fuzz/clang/tests/fuzz/fuzz_%.o $(BUILD)/fuzz/clang.a
	$(say) LINK $@
	$(Q)$(CLANG) -fsanitize=fuzzer,$(FUZZ_SANITIZE) -o $@ $^ $(FUZZ_LIBS)

FUZZ_NEEDS := $(BUILD)/fuzz/cc.a $(TEST_LIB) $(call archives,restore http $(NEED_http) config certificate)
$(BUILD)/fuzz/cc.a: $(FUZZ_HELPERS:%.c=$(BUILD)/%.o) scripts/mk/fuzz.mk
	$(archive)

$(BUILD)/fuzz/replay-%: $(BUILD)/tests/fuzz/fuzz_%.o $(BUILD)/tests/fuzz/standalone.o $(FUZZ_NEEDS)
	$(call link,http $(NEED_http) config tests)

$(BUILD)/fuzz/seed: $(BUILD)/tests/fuzz/seed.o $(FUZZ_NEEDS)
	$(call link,http $(NEED_http) config tests)

# Uses $(BUILD)/bin/lethed, or the program in LETHED=.
LIVE_SECONDS ?= 20
.PHONY: fuzz-live
fuzz-live: $(BUILD)/bin/lethed ## send damaged frames to running nodes (LIVE_SECONDS= for each, SEED=)
	$(Q)$(RUN_SUITE).fuzz.live --seconds $(LIVE_SECONDS) --seed $(SEED)

REQUESTS ?= 1500
.PHONY: fuzz-api fuzz-api-programs fuzz-api-run
fuzz-api: ## send valid and mutated requests for every operation to three nodes with sanitizers (REQUESTS= SEED=)
	$(Q)$(MAKE) --no-print-directory $(if $(SANITIZE),,$(ASAN)) fuzz-api-run

fuzz-api-programs: $(BUILD)/bin/lethed $(BUILD)/next/bin/lethed

# With the build of this make, so also without sanitizers. Freed memory stays poisoned for longer than in unit tests.
fuzz-api-run: fuzz-api-programs
	$(Q)TMPDIR=$(FAST_TMP) ASAN_OPTIONS=quarantine_size_mb=32:malloc_context_size=10 \
	    $(RUN_SUITE).fuzz.live_api --requests $(REQUESTS) --seed $(SEED) $(if $(filter 1,$(V)),--verbose)

.PHONY: fuzz fuzz-merge fuzz-programs fuzz-replay fuzz-seed
fuzz-programs: $(FUZZ:%=$(BUILD)/fuzz/replay-%)

ifeq ($(CLANG),)
fuzz fuzz-merge:
	@echo "SKIP $@: no clang; run scripts/install-deps fuzz"; [ "$(CI)" != true ]
else
fuzz: $(FUZZ:%=$(BUILD)/fuzz/fuzz-%) ## run the fuzzers (SECONDS= for each, FUZZ= names)
	$(Q)set -e; for name in $(FUZZ); do \
	    mkdir -p $(BUILD)/fuzz/found/$$name; \
	    $(BUILD)/fuzz/fuzz-$$name -max_total_time=$(SECONDS) -timeout=10 -rss_limit_mb=2048 \
	        -max_len=4096 -print_final_stats=1 -artifact_prefix=$(BUILD)/fuzz/crash-$$name- \
	        $(BUILD)/fuzz/found/$$name tests/fuzz/corpus/$$name \
	        >$(BUILD)/fuzz/$$name.log 2>&1 || { \
	        tail -40 $(BUILD)/fuzz/$$name.log; echo "FAIL fuzz $$name: replay the crash file"; exit 1; }; \
	    awk -v name=$$name '/cov:/ { for (i = 1; i < NF; i++) if ($$i == "cov:") cov = $$(i + 1) } \
	        /number_of_executed_units/ { runs = $$2 } /peak_rss_mb/ { rss = $$2 } \
	        END { printf "fuzz   %s: %s runs, %s edges, %s MiB, nothing found\n", name, runs, cov, rss }' \
	        $(BUILD)/fuzz/$$name.log; \
	done

fuzz-merge: $(FUZZ:%=$(BUILD)/fuzz/fuzz-%) ## minimize the corpora, with the inputs found by runs (FUZZ= names)
	$(Q)set -e; for name in $(FUZZ); do scripts/fuzz-merge $(BUILD)/fuzz $$name; done
endif

ifeq ($(SANITIZE),)
fuzz-replay: $(BUILD)/fuzz/seed ## run the fuzzers on their corpora only; needs no clang
	$(Q)$(MAKE) --no-print-directory $(ASAN) fuzz-replay
else
fuzz-replay: fuzz-programs
	$(Q)set -e; for name in $(FUZZ); do $(BUILD)/fuzz/replay-$$name tests/fuzz/corpus/$$name/*; done
	@echo "$(words $(FUZZ)) passed, 0 failed"
endif

fuzz-seed: $(BUILD)/fuzz/seed ## regenerate the corpora of binary formats
	$(Q)$(BUILD)/fuzz/seed tests/fuzz/corpus
