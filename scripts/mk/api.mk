# SPDX-License-Identifier: Apache-2.0

.PHONY: api-check generated-check clients-check proxy-check
api-check: all ## test the HTTP API of a running lethed against api/openapi.yaml (T=name)
	$(Q)$(RUN_SUITE).system.api.run $(T)

generated-check: $(BUILD)/bin/lethed ## generate Go clients from api/openapi.yaml, and use one; skipped without Go
	$(Q)$(RUN_SUITE).system.clients.generated

clients-check: $(BUILD)/bin/lethed ## test the Python and the TypeScript client with three nodes (T=name FULL=1)
	$(Q)FULL=$(FULL) $(RUN_SUITE).system.clients.run $(T)

.PHONY: files-check
files-check: all ## test the sealed files of both clients (T=name)
	$(Q)$(RUN_SUITE).system.clients.files $(T)

proxy-check: all ## test docs/guides/proxy.md, and lethectl and other guides through its proxy (T=test_frozen)
	$(Q)$(RUN_SUITE).system.proxy.run $(T)

# Debian installs slixmpp for its own Python, which need not be the first on the PATH.
.PHONY: prosody-check bench-prosody
prosody-check: PYTHON := $(or $(wildcard /usr/bin/python3),$(PYTHON))
prosody-check: all ## test the storage module for Prosody with an XMPP client and three nodes (T=test_a_frozen FULL=1)
	$(Q)$(RUN_SUITE).system.prosody.run $(T)

bench-prosody: all ## compare that module with Prosody's own storage and its SQL module (ARGS=--messages=10000)
	$(Q)$(RUN_SUITE).bench.prosody $(ARGS)

.PHONY: assistant assistant-check
assistant: all ## run the example assistant on localhost:8000, with a node unless one runs
	$(Q)BUILD=$(BUILD) scripts/with-node scripts/client-python docs/examples/assistant/server.py

assistant-check: all ## test the example assistant, over HTTP and in headless Chromium (T=name)
	$(Q)$(RUN_SUITE).system.clients.assistant $(T)
