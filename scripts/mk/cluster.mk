# SPDX-License-Identifier: Apache-2.0
# Cluster tests: running nodes with failures; checkers verify the whole history.
#
#   make cluster                      the tests of CI, about three minutes
#   make cluster ONLY=kill_any SEED=7 one test; `tests/cluster/run.py --list` shows all
#   make soak                         more random unit tests and simulated runs, all mutants, then all cluster tests,
#                                     longer; one of them is a mixed run of an hour
#   make soak HOURS=8                 half of the time the mixed run, then the others
#   LETHE_NO_SKIP=1 make cluster      treat skipped tests (no strace, no root) as failures
ONLY ?=
CLUSTER_SEED = $(if $(filter command% environment%,$(origin SEED)),--seed $(SEED))
SOAK_FOR = $(if $(HOURS),$(shell awk 'BEGIN { print int($(HOURS) * 3600) }'),$(if $(filter command%,$(origin SECONDS)),$(SECONDS),0))
CLUSTER_RUN = BUILD=$(BUILD) $(PYTHON) tests/cluster/run.py $(CLUSTER_SEED) $(if $(ONLY),--only $(ONLY))

# Edits rows in the store of a stopped node; only for tests.
$(BUILD)/tools/edit-rows: $(PLAIN)/tests/tools/edit_rows.o $(call archives,store $(NEED_store))
	$(call link,store $(NEED_store))

# Adds an entry of a newer format to the log of a stopped node.
$(BUILD)/tools/newer: $(PLAIN)/tests/tools/newer.o $(call archives,store $(NEED_store) wire)
	$(call link,store $(NEED_store))

# Preloaded into lethed: makes the n-th call of a function fail, or changes the clock.
$(BUILD)/tools/preload.so: tests/tools/preload.c
	@mkdir -p $(@D)
	$(say) CC $@
	$(Q)$(CC) -std=gnu11 -D_GNU_SOURCE -O2 -U_FORTIFY_SOURCE -fno-builtin -Wall -Wextra $(filter -Werror,$(WARN)) \
	    -fPIC -shared -o $@ $< -ldl

.PHONY: cluster soak cluster-checkers failpoints cluster-tools
cluster-tools: $(BUILD)/tools/edit-rows $(BUILD)/tools/newer $(BUILD)/tools/preload.so next

failpoints: all ## build lethed with failpoints (LETHE_FAIL=list) and mutants (LETHE_MUTANT=name), in $(BUILD)-failpoints
	$(Q)$(MAKE) --no-print-directory FAILPOINTS=1 BUILD=$(BUILD)-failpoints $(BUILD)-failpoints/bin/lethed

cluster-checkers: ## test the checkers of the cluster tests
	$(Q)$(PYTHON) tests/cluster/test_checkers.py

# Tests that run at the same time. Sanitized nodes need the machine for themselves.
CLUSTER_JOBS ?= $(if $(SANITIZE),1,3)

cluster: all failpoints cluster-tools cluster-checkers ## run the cluster tests of CI: crashes, network failures, damage (ONLY= SEED=)
	$(Q)$(CLUSTER_RUN) --ci --jobs $(CLUSTER_JOBS)

soak: all failpoints cluster-tools cluster-checkers ## run more random tests, all mutants, all cluster tests, then those of CI with sanitizers (HOURS=)
	@echo "soak 1 of 3: random tests and all mutants"
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) test-programs
	$(Q)CK_TIMEOUT_MULTIPLIER=10 MAKE="$(MAKE)" scripts/run-tests \
	    "unit ROUNDS=5" "sim N=10000" "sim-rocks N=300" "fuzz-live LIVE_SECONDS=60" \
	    -- "$(ASAN) sim N=1000" client-check kubernetes-check --then mutants
	@echo "soak 2 of 3: all cluster tests"
	$(Q)$(CLUSTER_RUN) $(if $(filter 0,$(SOAK_FOR)),--jobs 4,--for $(SOAK_FOR))
	@echo "soak 3 of 3: the cluster tests of CI with sanitizers"
	$(Q)$(MAKE) --no-print-directory soak-sanitized

SOAK_SANITIZED := soak-address,undefined soak-thread
.PHONY: soak-sanitized $(SOAK_SANITIZED)
soak-sanitized: $(SOAK_SANITIZED) ## run the cluster tests of CI with ASan and UBSan, then with TSan
soak-thread: soak-address,undefined # one after another
$(SOAK_SANITIZED): soak-%:
	$(Q)TSAN_OPTIONS="$(TSAN_OPTIONS_OURS)" $(MAKE) --no-print-directory SANITIZE=$* cluster \
	    $(if $(CLUSTER_SEED),,SEED=$$(date +%s))
