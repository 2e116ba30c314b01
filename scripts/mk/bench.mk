# SPDX-License-Identifier: Apache-2.0
# Benchmarks. peer-bench is the load generator for the other systems of a comparison.
PEER_BENCH_OBJECTS := $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/bench/peers/*.c))
$(BUILD)/bin/peer-bench: $(PEER_BENCH_OBJECTS) $(call archives,load $(NEED_load))
	$(call link,load $(NEED_load))

$(BUILD)/tools/slow-reads.so: tests/bench/slow_reads.c
	@mkdir -p $(@D)
	$(say) CC $@
	$(Q)$(CC) -std=gnu11 -D_GNU_SOURCE -O2 -U_FORTIFY_SOURCE -Wall -Wextra $(filter -Werror,$(WARN)) -fPIC -shared -o $@ $<

.PHONY: bench-aged bench-compare bench-limits bench-quick
bench-aged: all ## compare requests in a channel after a million deletes with those in a new channel
	$(Q)$(RUN_SUITE).bench.aged $(ARGS)

bench-limits: all $(BUILD)/tools/slow-reads.so ## measure overload, failover, slow reads and other limits (ARGS=slow-reads)
	$(Q)$(RUN_SUITE).bench.limits $(ARGS)

bench-compare: all $(BUILD)/bin/peer-bench ## compare Lethe with etcd, NATS, Redis, RabbitMQ and PostgreSQL (ARGS=--chat, --erasures); writes docs/benchmarks.md
	$(Q)$(RUN_SUITE).bench.compare $(ARGS)

bench-quick: all ## measure Lethe for two minutes, and compare with the stored results
	$(Q)$(RUN_SUITE).bench.compare --quick $(ARGS)

.PHONY: bench-prosody
bench-prosody: all ## compare the storage module for Prosody with its own storage and its SQL module (ARGS=--messages=10000)
	$(Q)$(RUN_SUITE).bench.prosody $(ARGS)

# Benchmark of the Raft core: entries/s with three replicas, idle groups, and memory per group.
RAFT_BENCH_LIBS := $(call archives,raft base)
$(BUILD)/bin/bench-raft: $(BUILD)/tests/bench/raft.o $(BUILD)/tests/unit/raft/group.o $(RAFT_BENCH_LIBS)
	$(call link,base)

.PHONY: bench-raft
bench-raft: $(BUILD)/bin/bench-raft ## measure the Raft core: entries/s, and cost of idle groups
	$(Q)$<
