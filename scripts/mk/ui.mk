# SPDX-License-Identifier: Apache-2.0

.PHONY: ui-check
ui-check: $(BUILD)/bin/lethed ## test the status page in headless Chromium (T=word, SHOTS=folder for screenshots)
	$(Q)$(RUN_SUITE).system.ui.run $(T)
