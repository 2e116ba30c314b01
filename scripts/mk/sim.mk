# SPDX-License-Identifier: Apache-2.0
# Scenarios and simulators. UPDATE=1 rewrites the golden files; SEED= and N= choose the simulated runs.
SEED ?= 1
N ?= 400

SIM_SHARED := language scenario simulate tally
SIM_CORE := core_model core_disk core_checks core_backend core_expect
SIM_NODE := copies node_sim node_witness node_clients node_checks node_expect \
            node_converge node_members node_versions node_audit node_damage node_restore node_purge node_users node_forget node_expiry \
            node_senders node_holds node_hidden node_time node_import node_marks node_rolling node_sick node_space node_volumes node_readers node_waiters node_consumers node_schedule node_edits node_open node_progress node_backend
sim_objs = $(patsubst %,$(PLAIN)/tests/sim/%.o,$(1))
SIM_CORE_LIBS := $(call archives,raft base)
SIM_NODE_LIBS := $(TEST_LIB) $(call archives,restore backup text node $(NEED_node))
SCENARIOS := $(sort $(wildcard tests/sim/scenarios/*/*.txt))

$(BUILD)/sim/scenario: $(call sim_objs,run $(SIM_SHARED) $(SIM_CORE) $(SIM_NODE) founding_backend) $(SIM_NODE_LIBS)
	$(call link,backup node $(NEED_node))

$(BUILD)/sim/sim-core: $(call sim_objs,sim_core $(SIM_SHARED) $(SIM_CORE)) $(SIM_CORE_LIBS)
	$(call link,base)

.PHONY: scenario sim sim-core
scenario: $(BUILD)/sim/scenario ## run the scenarios of tests/sim/scenarios (T=name or folder, UPDATE=1)
	$(Q)$< $(if $(UPDATE),--rewrite) $(if $(T),$(or $(wildcard $(T) tests/sim/scenarios/*/$(T).txt tests/sim/scenarios/$(T)/*.txt),$(T)),$(SCENARIOS))

sim-core: $(BUILD)/sim/sim-core
	$(Q)$< --seed $(SEED) --count $(N) --out $(BUILD)/found

# Complete nodes.
SIM_NODE_OBJS := $(call sim_objs,sim_node $(SIM_SHARED) $(SIM_NODE))
SIM_NODE_PROGRAMS := $(BUILD)/sim/sim-node $(BUILD)/sim/sim-founding

$(BUILD)/sim/sim-node: $(SIM_NODE_OBJS) $(SIM_NODE_LIBS)
	$(call link,backup node $(NEED_node))

$(BUILD)/sim/sim-founding: $(call sim_objs,sim_founding founding_backend copies $(SIM_SHARED)) $(SIM_NODE_LIBS)
	$(call link,backup node $(NEED_node))

.PHONY: sim-node sim-rocks sim-founding
sim-founding: $(BUILD)/sim/sim-founding
	$(Q)$< --seed $(SEED) --count $(N) --out $(BUILD)/found

sim-node: $(BUILD)/sim/sim-node ## run only the simulator of whole nodes (SEED= N=)
	$(Q)$< --seed $(SEED) --count $(N) --out $(BUILD)/found

# The same seeds with RocksDB instead of the store for tests. A crash is a close here, and disks do not
# fail.
sim-rocks: $(BUILD)/sim/sim-node ## run simulated clusters with RocksDB (SEED= N=)
	$(Q)TMPDIR=$(FAST_TMP) $< --seed $(SEED) --count $(N) --cluster store=rocks --out $(BUILD)/found

sim: sim-core sim-node sim-founding ## run simulated clusters (SEED= N=)

# Runs without one safety rule of tests/mutants: all, or M="name name".
.PHONY: mutants
mutants: ## test that a program without one safety rule fails a test (M= names)
	$(Q)BUILD=$(BUILD) scripts/mutants -j3 $(M)
