# SPDX-License-Identifier: Apache-2.0
# First steps.
.PHONY: demo run

demo: ## install dependencies, build, and demonstrate Lethe with real data (NODES=1: one node)
	$(Q)scripts/install-deps build
	$(Q)$(MAKE) --no-print-directory -j $(JOBS) all
	$(Q)BIN=$(BUILD)/bin scripts/demo

.PHONY: demo-check
demo-check: all $(if $(EMULATOR),$(PROGRAMS:%=$(BUILD)/emulated/%)) ## test the demonstration
	$(Q)BIN=$(if $(EMULATOR),$(BUILD)/emulated,$(BUILD)/bin) scripts/demo
	@echo "1 passed, 0 failed"

$(BUILD)/emulated/%: $(BUILD)/bin/%
	@mkdir -p $(@D)
	$(Q)printf '#!/bin/sh\nexec %s %s "$$@"\n' '$(EMULATOR)' '$(abspath $<)' >$@ && chmod +x $@

run: all ## start a node on loopback, with its data in $(BUILD)/data
	$(Q)exec $(BUILD)/bin/lethed --data-dir $(BUILD)/data

.PHONY: config-file
config-file: $(BUILD)/bin/lethed ## regenerate conf/lethe.yaml from src/config/options.h
	$(Q)$< --print-config --annotated >conf/lethe.yaml
