# SPDX-License-Identifier: Apache-2.0
# First steps: the demo, a node, and the examples.
.PHONY: demo run

# Where `make run`, `make chat` and `make assistant` keep their data.
DEMO_DIR ?= $(BUILD)

demo: ## install what is missing, build, and show Lethe on three nodes with real data
	$(Q)scripts/install-deps build demo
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
	$(Q)exec $(BUILD)/bin/lethed --data-dir $(DEMO_DIR)/data

# The example team chat, docs/examples/chat.
.PHONY: chat chat-client

chat: ## install what is missing, build, and run the example team chat with its own node (PORT=8100)
	$(Q)scripts/install-deps build chat
	$(Q)$(MAKE) --no-print-directory -j $(JOBS) all chat-client
	$(Q)exec scripts/client-python docs/examples/chat/demo.py --data $(DEMO_DIR)/chat/data --client $(DEMO_DIR)/chat/lethe.js \
	    --lethed $(BUILD)/bin/lethed $(PORT:%=--port %)

# The TypeScript client, as one file for the browser.
chat-client:
	$(Q)esbuild api/clients/typescript/src/index.ts --bundle --format=esm --log-level=warning --outfile=$(DEMO_DIR)/chat/lethe.js

.PHONY: assistant
assistant: ## install what is missing, build, and run the example assistant on localhost:8000, with a node unless one runs
	$(Q)scripts/install-deps build demo
	$(Q)$(MAKE) --no-print-directory -j $(JOBS) all
	$(Q)BUILD=$(BUILD) DEMO_DIR=$(DEMO_DIR) scripts/with-node scripts/client-python docs/examples/assistant/server.py
