# SPDX-License-Identifier: Apache-2.0
# The suites of tests/system. Those for the package and the image are in install.mk and docker.mk.

.PHONY: api-check forwarded-check generated-check clients-check proxy-check
api-check: all ## test the HTTP API of a running lethed against api/openapi.yaml (T=name)
	$(Q)$(RUN_SUITE).system.api.run $(T)

forwarded-check: all ## run the tests of api-check through a node that has no replica (T=name)
	$(Q)$(RUN_SUITE).system.api.without_replica $(T)

generated-check: $(BUILD)/bin/lethed $(BUILD)/bin/lethectl ## generate Go clients from api/openapi.yaml, and use them; skipped without Go
	$(Q)$(RUN_SUITE).system.clients.generated

clients-check: $(BUILD)/bin/lethed $(BUILD)/bin/lethectl $(if $(filter 1,$(FULL)),client-packages) ## test the clients for Python, TypeScript and Go with three nodes (T=name PLACES=fork,node FULL=1)
	$(Q)FULL=$(FULL) PLACES=$(PLACES) $(RUN_SUITE).system.clients.run $(T)

.PHONY: requirements-check
requirements-check: $(BUILD)/bin/lethed $(BUILD)/tools/preload.so ## test what docs/requirements.md requires (T=name)
	$(Q)$(RUN_SUITE).system.requirements.run $(T)

.PHONY: certificates-check
certificates-check: all ## check true and forged certificates with lethectl and with the program for auditors (T=name)
	$(Q)$(RUN_SUITE).system.certificates.run $(T)

.PHONY: year
year: ## live a year of a cluster with everything on, in about 20 minutes (SEED= DAYS=)
	$(Q)scripts/install-deps build test test-all
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) all cluster-tools
	$(Q)$(RUN_SUITE).system.year.run $(CLUSTER_SEED) $(if $(DAYS),--days $(DAYS))

.PHONY: recovery-check
recovery-check: all $(BUILD)/tools/hosts.so ## follow the guides for backups, restores and wrong deletes; S3 needs Go (T=name FULL=1)
	$(Q)FULL=$(FULL) $(RUN_SUITE).system.recovery.run $(T)

.PHONY: move-check
move-check: PYTHON := $(or $(wildcard /usr/bin/python3),$(PYTHON))
move-check: all ## move running chats as docs/guides/move.md says; skipped without PostgreSQL (T=name FULL=1)
	$(Q)FULL=$(FULL) $(RUN_SUITE).system.move.run $(T)

.PHONY: files-check
files-check: all ## test the sealed files of both clients (T=name)
	$(Q)$(RUN_SUITE).system.clients.files $(T)

proxy-check: all ## test docs/guides/proxy.md, and lethectl and other guides through its proxy (T=test_frozen)
	$(Q)$(RUN_SUITE).system.proxy.run $(T)

# Debian installs slixmpp for its own Python, which need not be the first on the PATH.
.PHONY: prosody-check
prosody-check prosody-histories: PYTHON := $(or $(wildcard /usr/bin/python3),$(PYTHON))
prosody-check: all ## test the storage module for Prosody with an XMPP client and three nodes (T=test_a_frozen FULL=1)
	$(Q)$(RUN_SUITE).system.prosody.run $(T)

.PHONY: prosody-histories
prosody-histories: all ## play random histories against Prosody with Lethe and with its SQL module, 10 s each (SEED=1 SEEDS=20)
	$(Q)$(RUN_SUITE).system.prosody.history $(or $(SEED),1) $(or $(SEEDS),20)

.PHONY: assistant-check
assistant-check: all ## test the example assistant, over HTTP and in headless Chromium (T=name)
	$(Q)$(RUN_SUITE).system.clients.assistant $(T)

.PHONY: chat-check
chat-check: $(BUILD)/bin/lethed $(if $(shell command -v esbuild),chat-client) ## attack the gateway of the example team chat, and use its page in Chromium (T=name)
	$(Q)$(RUN_SUITE).system.clients.chat $(T)

.PHONY: chat-screens
chat-screens: $(BUILD)/bin/lethed $(if $(shell command -v esbuild),chat-client) ## count the requests and bytes of each screen of the team chat, in a large room
	$(Q)$(RUN_SUITE).system.clients.chat_screens

.PHONY: ui-check
ui-check: $(BUILD)/bin/lethed ## test the status page in headless Chromium (T=word, SHOTS=folder for screenshots)
	$(Q)$(RUN_SUITE).system.ui.run $(T)

# Tests of the Prometheus rules (with promtool) and of the Grafana dashboard.
.PHONY: alerts-check
alerts-check: $(BUILD)/bin/lethed ## test the alert rules and the dashboard, also with a live cluster
	$(Q)$(RUN_SUITE).system.prometheus.run $(T)

# The documentation: tests of its commands, and the pages that are generated.
.PHONY: readme-check guide-check
readme-check: all ## run the commands of README.md, and fail if no test runs one of them
	$(Q)$(RUN_SUITE).system.guides.readme

guide-check: all ## run the commands of the pages in docs, and compare their output (T= pages)
	$(Q)$(RUN_SUITE).system.guides.run $(T)

.PHONY: reference
reference: $(BUILD)/bin/lethed $(BUILD)/bin/lethectl ## regenerate conf/lethe.yaml, and the pages for routes, options, lethectl and metrics
	$(Q)BUILD=$(BUILD) $(PYTHON) scripts/make-reference

.PHONY: replies
replies: reference all ## record the replies of the examples in the page of routes again
	$(Q)$(RUN_SUITE).system.guides.replies
	$(Q)BUILD=$(BUILD) $(PYTHON) scripts/make-reference

.PHONY: threads-check
threads-check: ## look for data races in nodes that many clients use at once, with the thread sanitizer (T=name)
	$(Q)$(MAKE) --no-print-directory $(TSAN) $(BUILD)-thread/bin/lethed
	$(Q)BUILD=$(BUILD)-thread $(PYTHON) -m tests.system.threads.run $(T)

.PHONY: valgrind
valgrind: $(BUILD)/bin/lethed ## run lethed with a few requests under valgrind
	$(Q)$(RUN_SUITE).system.valgrind.run
