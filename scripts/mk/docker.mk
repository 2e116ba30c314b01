# SPDX-License-Identifier: Apache-2.0
# The container image, and the tests of the tools for operators.
#
#   make docker BASE=lethe-base:trixie     without a registry; create the base with scripts/base-image
BASE ?= debian:13-slim
TAG ?= lethe:$(VERSION)

.PHONY: docker docker-check kubernetes-check ops-check
docker: ## build the container image (BASE= TAG=)
	$(Q)docker build --build-arg BASE=$(BASE) --build-arg VERSION=$(VERSION) \
	    --build-arg REVISION=$(shell git rev-parse --short HEAD 2>/dev/null) -t $(TAG) .

docker-check: kubernetes-check ## test the container image, conf/compose and conf/kubernetes; skipped without a container engine
	$(Q)$(RUN_SUITE).docker.run

kubernetes-check: ## decode conf/kubernetes with the types of Kubernetes; skipped without Go
	$(Q)$(RUN_SUITE).kubernetes.run

ops-check: all $(BUILD)/next/bin/lethed ## test scripts/ops and lethectl with three local nodes (T=word)
	$(Q)$(RUN_SUITE).ops.run $(T)
