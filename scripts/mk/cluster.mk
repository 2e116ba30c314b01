# SPDX-License-Identifier: Apache-2.0
# Cluster tests: running nodes with failures; checkers verify the whole history.
#
#   make cluster                      the tests of CI, about seven minutes
#   make cluster ONLY=kill_any SEED=7 one test; `python3 -m tests.cluster.run --list` shows all
#   make soak                         all cluster tests, longer; then more random unit tests and simulated runs,
#                                     and all mutants
#   make soak HOURS=8                 the same, and the cluster tests repeat for this time
#   LETHE_NO_SKIP=1 make cluster      treat skipped tests (no strace, no root) as failures
ONLY ?=
CLUSTER_SEED = $(if $(filter command% environment%,$(origin SEED)),--seed $(SEED))
SOAK_FOR = $(if $(HOURS),$(shell awk 'BEGIN { print int($(HOURS) * 3600) }'),$(if $(filter command%,$(origin SECONDS)),$(SECONDS),0))
CLUSTER_RUN = $(RUN_SUITE).cluster.run $(CLUSTER_SEED) $(if $(ONLY),--only $(ONLY))

# Edits rows in the store of a stopped node; only for tests.
$(BUILD)/tools/edit-rows: $(PLAIN)/tests/lib/tools/edit_rows.o $(call archives,store $(NEED_store))
	$(call link,store $(NEED_store))

# Adds an entry of a newer format to the log of a stopped node.
$(BUILD)/tools/newer: $(PLAIN)/tests/lib/tools/newer.o $(call archives,store $(NEED_store) wire)
	$(call link,store $(NEED_store))

# Preloaded into lethed: makes the n-th call of a function fail, or changes the clock.
$(BUILD)/tools/preload.so: tests/lib/tools/preload.c
# Preloaded into all programs of `make year`: changes the clocks, and gives the nodes the host names of the guides.
$(BUILD)/tools/hosts.so: tests/lib/tools/hosts.c
$(BUILD)/tools/preload.so $(BUILD)/tools/hosts.so: tests/lib/tools/clock.c
	@mkdir -p $(@D)
	$(say) CC $@
	$(Q)$(CC) -std=gnu11 -D_GNU_SOURCE -O2 -U_FORTIFY_SOURCE -fno-builtin -Wall -Wextra $(filter -Werror,$(WARN)) \
	    -fPIC -shared -o $@ $(filter-out %/clock.c,$^) -ldl

.PHONY: cluster cluster-run soak cluster-checkers failpoints cluster-tools
cluster-tools: $(BUILD)/tools/edit-rows $(BUILD)/tools/newer $(BUILD)/tools/preload.so $(BUILD)/tools/hosts.so next

failpoints: all ## build lethed with failpoints (LETHE_FAIL=list) and mutants (LETHE_MUTANT=name), in $(BUILD)-failpoints
	$(Q)$(MAKE) --no-print-directory FAILPOINTS=1 BUILD=$(BUILD)-failpoints $(BUILD)-failpoints/bin/lethed

cluster-checkers: ## test the checkers of the cluster tests
	$(Q)$(RUN_SUITE).cluster.test_checkers

# Tests that run at the same time. Sanitized nodes need more CPU time.
CLUSTER_JOBS ?= $(if $(SANITIZE),2,4)
CLUSTER_CI = $(CLUSTER_RUN) --ci --jobs $(CLUSTER_JOBS)

cluster: all failpoints cluster-tools cluster-checkers ## run the cluster tests of CI: crashes, network failures, damage (ONLY= SEED=)
	$(Q)$(CLUSTER_CI)

# For tests that need no failpoints, whose build takes a minute.
cluster-run: all
	$(Q)$(CLUSTER_CI)

SOAK_STAGES := soak-cluster soak-random soak-address,undefined soak-thread
.PHONY: $(SOAK_STAGES)
soak: ## run all cluster tests, more random tests, all mutants, then the cluster tests of CI with sanitizers (HOURS= SEED=)
	$(Q)scripts/install-deps build test test-all clients
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) test-programs
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) mutant-programs
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) $(ASAN) sanitized-programs failpoints cluster-tools
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) $(TSAN) threaded-programs failpoints cluster-tools
	$(Q)$(MAKE) --no-print-directory -j1 --keep-going $(SOAK_STAGES)
	@echo "soak: all four stages passed"

soak-cluster: all failpoints cluster-tools cluster-checkers
	@echo "soak 1 of 4: all cluster tests"
	$(Q)$(CLUSTER_RUN) $(if $(filter 0,$(SOAK_FOR)),--jobs 5,--for $(SOAK_FOR))

soak-random:
	@echo "soak 2 of 4: random tests and all mutants"
	$(Q)seed=$(if $(CLUSTER_SEED),$(SEED),$$(($$(od -An -N4 -tu4 /dev/urandom)))); \
	echo "soak: the random tests begin at seed $$seed; to repeat this stage: make soak-random SEED=$$seed"; \
	TSAN_OPTIONS="$(TSAN_OPTIONS_OURS)" $(RUN_STEPS) mutants \
	    -- "fuzz-live LIVE_SECONDS=60" generated-check move-check "clients-check FULL=1" kubernetes-check "prosody-check SEED=$$seed FULL=1" \
	    "prosody-histories SEED=$$seed SEEDS=20" \
	    "fuzz-api REQUESTS=100000 SEED=$$seed" "$(TSAN) unit T=http" \
	    -- "nice: sim SEED=$$seed N=4000" "nice: sim-rocks SEED=$$seed N=200" \
	    -- "nice: unit ROUNDS=3" "nice: $(ASAN) scenario" "nice: $(ASAN) sim SEED=$$seed N=400"

soak-address,undefined soak-thread: soak-%:
	@echo "soak $(if $(filter thread,$*),4,3) of 4: the cluster tests of CI with -fsanitize=$*"
	$(Q)TSAN_OPTIONS="$(TSAN_OPTIONS_OURS)" $(MAKE) --no-print-directory SANITIZE=$* cluster \
	    $(if $(CLUSTER_SEED),,SEED=$$(date +%s))
