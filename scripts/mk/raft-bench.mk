# SPDX-License-Identifier: Apache-2.0
# Benchmark of the Raft core: entries/s with three replicas, idle groups, and memory per group.
RAFT_BENCH_LIBS := $(call archives,raft base)
$(BUILD)/bin/bench-raft: $(BUILD)/tests/bench/raft.o $(BUILD)/tests/unit/raft/group.o $(RAFT_BENCH_LIBS)
	$(call link,base)

.PHONY: bench-raft
bench-raft: $(BUILD)/bin/bench-raft ## measure the Raft core: entries/s, and cost of idle groups
	$(Q)$<
