# SPDX-License-Identifier: Apache-2.0

.PHONY: api-check client-check proxy-check
api-check: all ## test the HTTP API of a running lethed against api/openapi.yaml (T=name)
	$(Q)$(RUN_SUITE).api.run $(T)

client-check: $(BUILD)/bin/lethed ## generate Go clients from api/openapi.yaml, and use one; skipped without Go
	$(Q)$(RUN_SUITE).client.run

proxy-check: all ## test the nginx and HAProxy configurations of docs/proxies.md (T=nginx)
	$(Q)$(RUN_SUITE).proxies.run $(T)
