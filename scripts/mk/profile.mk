# SPDX-License-Identifier: Apache-2.0
# The lethed of a release: it and its RocksDB are compiled with counters, trained, and compiled again with the counts.
#
#   make profiled                  $(BUILD)/profiled/lethed; tests and benchmarks take it from the variable LETHED
#   make install PROFILED=1        installs that one, and fails if it is missing or older than its sources
#   make deb PROFILED=1            does both for the package
#
# No profile is kept: each run trains again. Only the RocksDB with counters is used again.
TRAINED = $(abspath $(BUILD))/profiled
COUNTING = $(TRAINED)/counting
COUNTS = $(TRAINED)/counts

# -dumpdir names the folder of a file's counts. Both compilations need the same, because it is a part of the checksums.
# Code that the training never calls is optimized as without a profile. Counts that are missing or do not fit are errors.
PROFILE_generate := -fprofile-generate
PROFILE_use := -fprofile-use -fprofile-correction -fprofile-partial-training -Werror=missing-profile -Werror=coverage-mismatch
rocksdb_with = scripts/release-rocksdb --into $(1)/rocksdb -fPIE $(PROFILE_$(2)) -dumpdir $(COUNTS)/rocksdb/ >/dev/null
stage = --no-print-directory $(if $(findstring jobserver,$(MAKEFLAGS)),,-j$(JOBS)) \
        PROFILED= ROCKSDB=release COUNTS=$(COUNTS) ROCKSDB_FOLDER=$(1)/rocksdb

# A cache of the compiler would not see that the counts have changed.
profiled: export CCACHE_DISABLE := 1
.PHONY: profiled
profiled: ## train and build the lethed of a release, in $(BUILD)/profiled; compiles RocksDB twice
	$(if $(CROSS_COMPILE)$(SUFFIX),$(error a cross build or a build for tests cannot be trained: build it without a profile))
	$(Q)scripts/install-deps build rocksdb
	$(Q)mkdir -p $(COUNTING) && find $(TRAINED) -mindepth 1 -maxdepth 1 ! -path $(COUNTING) -exec rm -rf {} +
	$(Q)$(MAKE) --no-print-directory $(COUNTING)/rocksdb/rocksdb.pc
	$(Q)$(MAKE) $(call stage,$(COUNTING)) BUILD=$(COUNTING) PROFILE_STAGE=generate $(COUNTING)/lethed
	$(Q)$(MAKE) $(call stage,$(COUNTING)) BUILD=$(COUNTING)/load $(COUNTING)/load/bin/lethe-bench
	$(Q)BUILD=$(COUNTING)/load $(PYTHON) -m tests.bench.train $(COUNTING)/lethed
	$(Q)$(call rocksdb_with,$(TRAINED),use)
	$(Q)$(MAKE) $(call stage,$(TRAINED)) BUILD=$(TRAINED) PROFILE_STAGE=use $(TRAINED)/lethed

$(COUNTING)/rocksdb/rocksdb.pc: scripts/release-rocksdb scripts/mk/profile.mk
	$(Q)rm -rf $(COUNTING)
	$(Q)$(call rocksdb_with,$(COUNTING),generate)

ifneq ($(PROFILE_STAGE),)
LTO := $(if $(filter use,$(PROFILE_STAGE)),-flto=auto)
BUILD_FLAGS += $(PROFILE_$(PROFILE_STAGE)) $(LTO) -dumpdir $(COUNTS)/$(<D)/
LINK_FLAGS += $(or $(LTO),$(PROFILE_generate))
ROCKSDB_BUILD := $(if $(LTO),profiled,counting) release
# Without archives: a file that is not linked would have no counts.
$(BUILD)/lethed: $(call objects_of,$(call main_sources,lethed) $(foreach module,$(NEED_lethed),$(call sources,$(module))))
	$(call link,lethed $(NEED_lethed))
endif

ifeq ($(PROFILED),1)
$(DAEMON): $(shell find src cmd -name '*.[ch]') $(UI_FILES) api/openapi.yaml VERSION scripts/release-rocksdb tests/bench/train.py
	@echo "$@ is missing, or older than its sources: run 'make profiled'" >&2; exit 1
endif
