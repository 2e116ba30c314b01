# SPDX-License-Identifier: Apache-2.0
# The container image, and the tests of the tools for operators.
#
# BASE is an image of Debian 12 or 13. scripts/base-image provides lethe-base:SUITE, also without a registry.
BASE ?= lethe-base:trixie
TAG ?= lethe:$(VERSION)
REVISION = $(shell git rev-parse --short HEAD 2>/dev/null)

.PHONY: docker docker-check kubernetes-check ops-check
docker: ## build the container image (BASE= TAG= ROCKSDB= PROFILED=1)
	$(if $(filter lethe-base:%,$(BASE)),$(Q)scripts/base-image $(BASE))
	$(Q)docker build --build-arg BASE=$(BASE) $(BUILD_BASE:%=--build-arg BUILD_BASE=%) \
	    --build-arg ROCKSDB=$(if $(PROFILED),release,$(ROCKSDB)) --build-arg PROFILED=$(PROFILED) \
	    --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) -t $(TAG) .

docker-check: $(BUILD)/bin/lethe-bench $(BUILD)/bin/lethectl kubernetes-check ## test the container image, conf/compose and conf/kubernetes; skipped without a container engine
	$(Q)MAKE="$(MAKE)" scripts/run-tests docker-cluster-check docker-demo-check

# The parts of docker-check.
.PHONY: docker-cluster-check docker-demo-check
docker-cluster-check:
	$(Q)$(RUN_SUITE).system.docker.run

docker-demo-check:
	$(Q)$(RUN_SUITE).system.docker.demo

kubernetes-check: ## decode conf/kubernetes with the types of Kubernetes; skipped without Go
	$(Q)$(RUN_SUITE).system.kubernetes.run

ops-check: all $(BUILD)/next/bin/lethed ## test scripts/ops and lethectl with three local nodes (T=word FULL=1)
	$(Q)FULL=$(FULL) $(RUN_SUITE).system.ops.run $(T)
