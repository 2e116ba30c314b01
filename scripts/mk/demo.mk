# SPDX-License-Identifier: Apache-2.0
# First steps.
.PHONY: demo run

demo: ## install what is missing, build, and show Lethe on three nodes with real data
	$(Q)scripts/install-deps build
	$(Q)scripts/progress "Building Lethe" $(words $(foreach module,$(MODULES),$(call sources,$(module)))) \
	    $(MAKE) --no-print-directory -j $(JOBS) all
	$(Q)BIN=$(BUILD)/bin scripts/demo $(BUILD)/history.ndjson

.PHONY: demo-check
demo-check: all $(if $(EMULATOR),$(PROGRAMS:%=$(BUILD)/emulated/%)) ## test the demonstration
	$(Q)BIN=$(if $(EMULATOR),$(BUILD)/emulated,$(BUILD)/bin) scripts/demo $(BUILD)/history.ndjson
	@echo "1 passed, 0 failed"

$(BUILD)/emulated/%: $(BUILD)/bin/%
	@mkdir -p $(@D)
	$(Q)printf '#!/bin/sh\nexec %s %s "$$@"\n' '$(EMULATOR)' '$(abspath $<)' >$@ && chmod +x $@

run: all ## start a node on loopback, with its data in $(BUILD)/data
	$(Q)exec $(BUILD)/bin/lethed --data-dir $(BUILD)/data
