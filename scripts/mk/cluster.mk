# SPDX-License-Identifier: Apache-2.0
# Cluster tests: running nodes with failures; checkers verify the whole history.
#
#   make cluster                      the tests of CI, about seven minutes
#   make cluster ONLY=kill_any SEED=7 one test; `python3 -m tests.cluster.run --list` shows all
#   LETHE_NO_SKIP=1 make cluster      treat skipped tests (no strace, no root) as failures
ONLY ?=
CLUSTER_SEED = $(if $(filter command% environment%,$(origin SEED)),--seed $(SEED))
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

.PHONY: cluster cluster-run cluster-long cluster-checkers failpoints cluster-tools
cluster-tools: $(BUILD)/tools/edit-rows $(BUILD)/tools/newer $(BUILD)/tools/preload.so $(BUILD)/tools/hosts.so next released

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

cluster-long: all failpoints cluster-tools cluster-checkers ## run all cluster tests at their full length (ONLY= SEED=; HOURS= repeats them)
	$(Q)$(CLUSTER_RUN) $(if $(HOURS),--for $$(awk 'BEGIN { print $(HOURS) * 3600 }'),--jobs 5)
