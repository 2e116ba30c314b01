# SPDX-License-Identifier: Apache-2.0

.PHONY: api-check client-check clients-check proxy-check
api-check: all ## test the HTTP API of a running lethed against api/openapi.yaml (T=name)
	$(Q)$(RUN_SUITE).api.run $(T)

client-check: $(BUILD)/bin/lethed ## generate Go clients from api/openapi.yaml, and use one; skipped without Go
	$(Q)$(RUN_SUITE).client.run

clients-check: $(BUILD)/bin/lethed ## test the Python and the TypeScript client with three nodes (T=name)
	$(Q)$(RUN_SUITE).clients.run $(T)

proxy-check: all ## test docs/guides/proxy.md, and lethectl and other guides through its proxy (T=test_frozen)
	$(Q)$(RUN_SUITE).proxies.run $(T)

.PHONY: assistant assistant-check
assistant: ## run the example assistant on localhost:8000; it needs a node (make run)
	$(Q)scripts/client-python docs/examples/assistant/server.py

assistant-check: $(BUILD)/bin/lethed ## test the example assistant in headless Chromium
	$(Q)$(RUN_SUITE).clients.assistant
