# SPDX-License-Identifier: Apache-2.0
# What CI runs, as steps that are counted; see scripts/run-tests.
# The sanitizers' folders are named here: with BUILD= on make's own command line those steps would
# else find the plain objects up to date, and check nothing.
ASAN := SANITIZE=address,undefined BUILD=$(BUILD)-address-undefined
TSAN := SANITIZE=thread BUILD=$(BUILD)-thread
# RocksDB is not instrumented: what it does inside is not ours to judge.
TSAN_OPTIONS_OURS := halt_on_error=1 suppressions=$(CURDIR)/tests/lib/c/tsan.supp
THREADED_MODULES := sys net
# Suites with several threads in other modules. `make soak` runs all of http, which repeats `server` over TLS.
THREADED_SUITES := store/threads msg/threads node/real \
                   $(addprefix http/,mailbox worker server access tls acceptor forwarded consumers users)

# Servers that scripts/install-deps has unpacked for the tests. An ordinary user's PATH lacks the sbin folders.
export SERVERS ?= $(CURDIR)/build/servers
export PATH := $(PATH):/usr/sbin:/sbin:$(SERVERS)/usr/bin:$(SERVERS)/usr/sbin

check test: export WERROR ?= 1

.PHONY: check test unit-threads
check: ## two minutes: lint, unit, scenario, a short simulation
	$(Q)MAKE="$(MAKE)" scripts/run-tests lint "unit -j$(JOBS)" "scenario" "sim N=50"

# Built first, because several steps use it.
.PHONY: test-programs sanitized-programs threaded-programs
sanitized-programs: $(UNIT_MODULES:%=$(BUILD)/unit/%) fuzz-programs fuzz-api-programs \
                    $(addprefix $(BUILD)/sim/,scenario sim-core sim-node)
threaded-programs: $(addprefix $(BUILD)/unit/,$(THREADED_MODULES) $(patsubst %/,%,$(dir $(THREADED_SUITES))))
test-programs: all cluster-tools man $(UNIT_MODULES:%=$(BUILD)/unit/%) $(addprefix $(BUILD)/sim/,scenario sim-core sim-node)
# No test runs these. They are built so that a change cannot break them unnoticed.
test-programs: $(BUILD)/bin/peer-bench $(BUILD)/bin/bench-raft

# The numbers are small, because more of the same finds little: `make soak` runs more. The unit tests run with
# sanitizers only; `make check` runs them without. They share the machine with the cluster tests, so they get more time.
test: ## install the tools, and run the tests of CI; the last line is "N passed, N failed" (THEN= more targets)
	$(Q)scripts/install-deps build test
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) test-programs
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) mutant-programs
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) $(ASAN) sanitized-programs
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) $(TSAN) threaded-programs
	$(Q)CK_TIMEOUT_MULTIPLIER=4 MAKE="$(MAKE)" scripts/run-tests \
	    cluster "$(TSAN) -j$(JOBS) unit-threads ROUNDS=0.2" prosody-check \
	    -- alerts-check ui-check assistant-check clients-check readme-check demo-check chat-check fuzz-api \
	    -- ops-check proxy-check files-check man-check formats-check install-check valgrind \
	    -- guide-check "fuzz-live LIVE_SECONDS=6" api-check requirements-check \
	    --nice "$(ASAN) -j$(JOBS) unit ROUNDS=0.2" "$(ASAN) -j$(JOBS) fuzz-replay" \
	    --nice mutants-quick lint scenario "$(ASAN) sim N=20" "sim N=300" "sim-rocks N=20" \
	    --then $(THEN)

unit-threads: threaded-programs
	$(Q)TSAN_OPTIONS="$(TSAN_OPTIONS_OURS)" scripts/run-programs $$((2 * $(JOBS))) $(THREADED_MODULES:%=$(BUILD)/unit/%)
	$(Q)for suite in $(THREADED_SUITES); do \
	    T=$$suite TSAN_OPTIONS="$(TSAN_OPTIONS_OURS)" $(BUILD)/unit/$${suite%/*} || exit 1; \
	done

COVERED_MODULES := raft wire msg
.PHONY: coverage
coverage: ## list lines of raft, wire and msg that their tests do not reach
	$(Q)$(MAKE) --no-print-directory CFLAGS=--coverage BUILD=$(BUILD)-coverage \
	    $(COVERED_MODULES:%=$(BUILD)-coverage/unit/%) $(BUILD)-coverage/sim/scenario \
	    $(BUILD)-coverage/sim/sim-core $(BUILD)-coverage/sim/sim-node
	$(Q)find $(BUILD)-coverage -name '*.gcda' -delete
	$(Q)set -e; for module in $(COVERED_MODULES); do CK_DEFAULT_TIMEOUT=300 $(BUILD)-coverage/unit/$$module; done
	$(Q)$(BUILD)-coverage/sim/scenario $(SCENARIOS)
	$(Q)$(BUILD)-coverage/sim/sim-core --seed $(SEED) --count $(N) --out $(BUILD)/found
	$(Q)$(BUILD)-coverage/sim/sim-node --seed $(SEED) --count $(N) --out $(BUILD)/found
	$(Q)$(PYTHON) scripts/coverage $(BUILD)-coverage $(COVERED_MODULES)
