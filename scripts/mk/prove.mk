# SPDX-License-Identifier: Apache-2.0
# Test coverage, and memory errors.
COVERED_MODULES := raft wire msg
.PHONY: coverage valgrind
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

valgrind: $(BUILD)/bin/lethed ## run lethed with a few requests under valgrind
	$(Q)$(RUN_SUITE).system.valgrind.run
