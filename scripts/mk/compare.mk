# SPDX-License-Identifier: Apache-2.0
# Comparison with other systems, and the load generator for those.
PEER_BENCH_OBJECTS := $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/bench/peers/*.c))
$(BUILD)/bin/peer-bench: $(PEER_BENCH_OBJECTS) $(call archives,bench $(NEED_bench))
	$(call link,bench $(NEED_bench))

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
