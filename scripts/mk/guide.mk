# SPDX-License-Identifier: Apache-2.0
# The documentation: tests of its commands, and the pages that are generated.
.PHONY: guide-check
guide-check: all ## run the commands of README.md and docs, and compare their output (T= pages)
	$(Q)$(RUN_SUITE).system.guides.run $(T)

.PHONY: reference
reference: $(BUILD)/bin/lethed $(BUILD)/bin/lethectl ## regenerate conf/lethe.yaml, and the pages for options, lethectl and metrics
	$(Q)BUILD=$(BUILD) $(PYTHON) scripts/make-reference
