# SPDX-License-Identifier: Apache-2.0
# Benchmarks. peer-bench is the load generator for the other systems of a comparison.
PEER_BENCH_OBJECTS := $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/bench/peers/*.c))
$(BUILD)/bin/peer-bench: $(PEER_BENCH_OBJECTS) $(call archives,load $(NEED_load))
	$(call link,load $(NEED_load))

.PHONY: bench-aged bench-chat bench-compare bench-erasures bench-limits
bench-aged: all ## compare requests in a channel after a million deletes with those in a new channel
	$(Q)$(RUN_SUITE).bench.aged $(ARGS)

bench-limits: all ## measure failover, start, large deletes, backups, overload and idle readers (ARGS=failover)
	$(Q)$(RUN_SUITE).bench.limits $(ARGS)

bench-compare: all $(BUILD)/bin/peer-bench ## compare the rates of Lethe with NATS, etcd, RabbitMQ and Redis (ARGS=--only=lethe)
	$(Q)$(RUN_SUITE).bench.compare $(ARGS)

bench-chat: all $(BUILD)/bin/peer-bench ## compare the costs of a chat in Lethe and in PostgreSQL
	$(Q)$(RUN_SUITE).bench.chat $(ARGS)

bench-erasures: all $(BUILD)/bin/peer-bench ## measure erasures and routine purges beside a chat (ARGS=--gb=9)
	$(Q)$(RUN_SUITE).bench.erasures $(ARGS)

$(BUILD)/tools/slow-syncs: tests/bench/slow_syncs.c
	@mkdir -p $(@D)
	$(say) CC $@
	$(Q)$(CC) -std=gnu11 -D_GNU_SOURCE -O2 -Wall -Wextra $(filter -Werror,$(WARN)) -pthread -o $@ $<

.PHONY: bench-sick
bench-sick: all $(BUILD)/tools/slow-syncs ## measure what a sick node, a hot channel or a full disk costs (ARGS=syncs)
	$(Q)$(RUN_SUITE).bench.sick $(ARGS)

.PHONY: bench-purges
bench-purges: all ## count the bytes that routine purges and erasures write (ARGS=recent)
	$(Q)$(RUN_SUITE).bench.purges $(ARGS)

.PHONY: bench-restore
bench-restore: all ## restore nine nodes in parts, and measure what each stores and sends (ARGS=--gb=10)
	$(Q)$(RUN_SUITE).bench.restore $(ARGS)

.PHONY: bench-cost bench-growth bench-marks
bench-cost: all ## measure CPU time and disk writes for each operation (ARGS=--against=FOLDER compares two builds)
	$(Q)$(RUN_SUITE).bench.cost $(ARGS)

bench-marks: all ## measure the room that 100,000 erased users take, and an import beside them (ARGS=--against=FOLDER)
	$(Q)$(RUN_SUITE).bench.marks $(ARGS)

.PHONY: bench-answers
bench-answers: all ## measure the CPU time, the writes and the delay of streamed answers (ARGS=--against=CHECKOUT)
	$(Q)$(RUN_SUITE).bench.answers $(ARGS)

.PHONY: bench-routes
bench-routes: all ## measure the CPU time of each route for applications, and of import, export and backup (ARGS=--against=FOLDER)
	$(Q)$(RUN_SUITE).bench.routes $(ARGS)

.PHONY: bench-search
bench-search: all $(BUILD)/bin/peer-bench ## compare the CPU time of searches with PostgreSQL's ILIKE and pg_trgm (ARGS=--scripts=ASCII)
	$(Q)$(RUN_SUITE).bench.search $(ARGS)

.PHONY: bench-own-ids
bench-own-ids: all $(BUILD)/tools/preload.so ## compare the CPU time of reads, edits and deletes by client_msg_no with those by seq (ARGS=--rounds=3)
	$(Q)scripts/client-python -m tests.bench.own_ids $(ARGS)

bench-growth: all ## measure how the costs grow with nodes, messages and slots (ARGS=--only=messages)
	$(Q)$(RUN_SUITE).bench.growth $(ARGS)

.PHONY: bench-clients
bench-clients: $(BUILD)/bin/lethed ## measure the CPU time and the memory of the client libraries (ARGS='python --against=CHECKOUT')
	$(Q)$(RUN_SUITE).bench.clients $(ARGS)

.PHONY: bench-prosody
bench-prosody: all ## compare the storage module for Prosody with its SQL module: a morning, and single calls (ARGS=--users=10)
	$(Q)$(RUN_SUITE).bench.prosody $(ARGS)

# Benchmark of the Raft core: entries/s with three replicas, idle groups, and memory per group.
RAFT_BENCH_LIBS := $(call archives,raft base)
$(BUILD)/bin/bench-raft: $(BUILD)/tests/bench/raft.o $(BUILD)/tests/unit/raft/group.o $(RAFT_BENCH_LIBS)
	$(call link,base)

.PHONY: bench-raft
bench-raft: $(BUILD)/bin/bench-raft $(BUILD)/bin/lethed ## measure the Raft core: entries/s, and cost of idle groups
	$(Q)$(RUN_SUITE).bench.report
	$(Q)$< $(ARGS)

# The figures mean nothing at these sizes. Other systems are left out, except where they are installed.
BRIEF_CHAT = $(if $(wildcard /usr/lib/postgresql/*/bin/postgres),, --only lethe)
.PHONY: bench-check
bench-check: export ROCKSDB := $(ROCKSDB)
bench-check: ## run each benchmark with the smallest sizes, and fail if one is broken
	$(Q)scripts/install-deps build test test-all
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) all" \
	    --then "once: bench-raft ARGS='1 100'" \
	    "once: bench-aged ARGS='--deleted 1000 --rounds 1'" \
	    "once: bench-prosody ARGS='--users 2 --messages 1100'" \
	    "once: bench-cost ARGS='--work put-1'" \
	    "once: bench-clients ARGS='--rounds 1 --calls 5 --messages 1000'" \
	    "once: bench-marks ARGS='--users 1000 --lines 1000'" \
	    "once: bench-marks ARGS='--own-prefixes 10 --lines 1000'" \
	    "once: bench-answers ARGS='--seconds 0.5 --only beside'" \
	    "once: bench-routes ARGS='--messages 20000 --seconds 0.1'" \
	    "once: bench-search ARGS='--scale 0.05 --rounds 1 --scripts Chinese$(if $(BRIEF_CHAT), --only-lethe)'" \
	    "once: bench-own-ids ARGS='--messages 2000 --calls 5 --rounds 1'" \
	    "once: bench-compare ARGS='--seconds 1 --rounds 1'" \
	    "once: bench-chat ARGS='--millions 0.02 --rounds 1$(BRIEF_CHAT)'" \
	    "once: bench-erasures ARGS='--gb 0.06 --count 1'" \
	    "once: bench-growth ARGS='--quick --seconds 1 --rounds 1'" \
	    "once: bench-sick ARGS='well killed --nodes 3 --only lethe --seconds 2'" \
	    "once: bench-sick ARGS='full-disk --rounds 1'" \
	    "once: bench-purges ARGS='--millions 0.03'" \
	    "once: bench-restore ARGS='--gb 0.07'" \
	    "once: bench-limits ARGS='--scale 0.01'"
