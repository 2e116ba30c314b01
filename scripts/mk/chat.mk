# SPDX-License-Identifier: Apache-2.0
# The example team chat, docs/examples/chat.
.PHONY: chat chat-client chat-check

chat: ## install what is missing, build, and run the example team chat with its own node (PORT=8100)
	$(Q)scripts/install-deps build chat
	$(Q)$(MAKE) --no-print-directory -j $(JOBS) all chat-client
	$(Q)exec scripts/client-python docs/examples/chat/demo.py --data $(BUILD)/chat/data --client $(BUILD)/chat/lethe.js \
	    --lethed $(BUILD)/bin/lethed $(PORT:%=--port %)

# The TypeScript client, as one file for the browser.
chat-client:
	$(Q)esbuild api/clients/typescript/src/index.ts --bundle --format=esm --log-level=warning --outfile=$(BUILD)/chat/lethe.js

chat-check: $(BUILD)/bin/lethed $(if $(shell command -v esbuild),chat-client) ## attack the gateway of the example team chat, and use its page in Chromium (T=name)
	$(Q)$(RUN_SUITE).system.clients.chat $(T)
