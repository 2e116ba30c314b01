# SPDX-License-Identifier: Apache-2.0
# What CI runs, as steps that are counted; see scripts/run-tests.

# The sanitizers' folders are named here: with BUILD= on make's own command line those steps would
# else find the plain objects up to date, and check nothing.
ASAN := SANITIZE=address,undefined BUILD=$(BUILD)-address-undefined
TSAN := SANITIZE=thread BUILD=$(BUILD)-thread
# RocksDB is not instrumented: what it does inside is not ours to judge.
export TSAN_OPTIONS ?= halt_on_error=1 suppressions=$(CURDIR)/tests/lib/c/tsan.supp
THREADED_MODULES := sys net
# Suites with several threads in other modules. `make soak` runs all of http, which repeats `server` over TLS.
THREADED_SUITES := store/threads msg/threads msg/cache node/real \
                   $(addprefix http/,mailbox worker server access tls acceptor forwarded consumers users budget)

# It fails each write of RocksDB in turn. The runs with ROUNDS=0.2 leave out its suite, which takes a minute.
FULL_DISK_TEST := store/a_store_survives_each_call_that_lacks_space_once

# Servers that scripts/install-deps has unpacked for the tests. An ordinary user's PATH lacks the sbin folders.
export SERVERS ?= $(CURDIR)/build/servers
export PATH := $(PATH):/usr/sbin:/sbin:$(SERVERS)/usr/bin:$(SERVERS)/usr/sbin

# A warning of a newer compiler must not stop a newcomer, so `make test` only shows it. CI sets WERROR=1 for both.
test-all: export WERROR ?= 1

# The steps share the machine with each other, and perhaps with other programs. Only a test that hangs needs this long.
RUN_STEPS = CK_TIMEOUT_MULTIPLIER=10 BUILD=$(BUILD) MAKE="$(MAKE)" scripts/run-tests

.PHONY: test test-all unit-threads
.PHONY: system-programs unit-programs test-programs sanitized-programs threaded-programs
SIM_PROGRAMS := $(addprefix $(BUILD)/sim/,scenario sim-core sim-node sim-founding)
system-programs: all $(BUILD)/tools/preload.so $(BUILD)/tools/edit-rows
unit-programs: $(UNIT_MODULES:%=$(BUILD)/unit/%) $(BUILD)/sim/scenario
test-programs: system-programs unit-programs cluster-tools man $(SIM_PROGRAMS)
# No test of CI runs these. They are built so that a change cannot break them unnoticed.
test-programs: $(BUILD)/bin/peer-bench $(BUILD)/bin/bench-raft $(BUILD)/fuzz/seed
sanitized-programs: unit-programs fuzz-programs fuzz-api-programs $(SIM_PROGRAMS)
threaded-programs: $(BUILD)/bin/lethed $(addprefix $(BUILD)/unit/,$(THREADED_MODULES) $(patsubst %/,%,$(dir $(THREADED_SUITES))))

# What does not fit into five minutes on two cores belongs to test-all.
test: ## five minutes after the build: install what is missing, build, and test units, scenarios, the clients and the requirements
	$(Q)scripts/install-deps build test
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) system-programs unit-programs" \
	    --then "clients-check PLACES=fork,loops,cancels,node,go" \
	    -- "unit ROUNDS=0.2" \
	    -- scenario requirements-check

# The first six groups often wait, and the others use the processors that are idle meanwhile. Each build folder with a
# sanitizer belongs to one group. The same seeds and mutants find little in each run, so `make soak` has most of them.
test-all: ## 30 minutes: install more tools, and run the tests of CI that `make test` leaves out
	$(Q)scripts/install-deps build test test-all
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) test-programs" "build: -j$(JOBS) failpoints" \
	    --then cluster \
	    -- api-check move-check \
	    -- alerts-check ui-check assistant-check "clients-check PLACES=chromium" readme-check demo-check chat-check \
	       chat-screens \
	    -- ops-check proxy-check files-check man-check \
	    -- guide-check "fuzz-live LIVE_SECONDS=6" formats-check certificates-check install-check valgrind \
	    -- recovery-check "unit T=$(FULL_DISK_TEST)" "nice: lint" "nice: lint-check" "nice: sim N=100" "nice: sim-rocks N=5" \
	       "nice: mutants M=changes_trust_log" \
	    -- "nice: build: $(ASAN) -j$(JOBS) sanitized-programs" fuzz-api "nice: $(ASAN) unit-but-slow ROUNDS=0.2" \
	       "nice: $(ASAN) fuzz-replay" "nice: $(ASAN) sim N=20" \
	    -- "nice: build: $(TSAN) -j$(JOBS) threaded-programs" threads-check "$(TSAN) unit-threads ROUNDS=0.2"

# With sanitizers, the unit tests of these take minutes, so `make soak` has them. The simulator and fuzz-api run their
# code with sanitizers too.
SLOW_MODULES := node store msg
.PHONY: unit-but-slow
unit-but-slow: $(addprefix $(BUILD)/unit/,$(filter-out $(SLOW_MODULES),$(UNIT_MODULES)))
	$(Q)TMPDIR=$(FAST_TMP) scripts/run-programs $$((2 * $(JOBS))) $^

unit-threads: threaded-programs
	$(Q)scripts/run-programs $$((2 * $(JOBS))) $(THREADED_MODULES:%=$(BUILD)/unit/%)
	$(Q)for suite in $(THREADED_SUITES); do \
	    T=$$suite $(BUILD)/unit/$${suite%/*} || exit 1; \
	done

# The counters are atomic, because threads would else lose counts, from which gcov derives those of other lines. A
# process that is killed writes no counters.
COVERAGE := $(BUILD)-coverage
COVERED_STEPS = unit scenario sim api-check requirements-check ops-check formats-check
.PHONY: coverage
coverage: ## measure which lines of src and cmd the tests reach (COVERED_STEPS= targets); details in $(BUILD)-coverage/report
	$(Q)scripts/install-deps build test test-all coverage
	$(Q)[ ! -d $(COVERAGE) ] || find $(COVERAGE) -name '*.gcda' -delete
	$(Q)DEBUG=1 TEST_FLAGS='--coverage -fprofile-update=atomic' LDFLAGS=--coverage \
	    $(RUN_STEPS) "build: BUILD=$(COVERAGE) -j$(JOBS) all" \
	    $(foreach step,$(COVERED_STEPS),"BUILD=$(COVERAGE) -j$(JOBS) $(step)")
	$(Q)mkdir -p $(COVERAGE)/report
	$(Q)gcovr -j $(JOBS) --root . --filter src/ --filter cmd/ --json-summary $(COVERAGE)/report/summary.json \
	    --html-details $(COVERAGE)/report/index.html $(COVERAGE)/src $(COVERAGE)/cmd
	$(Q)jq --raw-output --from-file scripts/tools/coverage-by-module.jq $(COVERAGE)/report/summary.json
