# Tests on other systems than this one. Both targets work in a new Debian system, and need root or sudo.
#
#   make platform-check SUITE=bookworm             Debian 12 instead of 13
#   make platform-check GOALS="demo test"          all tests
#   make platform-check KEEP=folder                keep the system, and use it again
SUITE ?= trixie
GOALS ?= demo test-libraries
# Right after the demo, the system has only what a reader of the README has.
PLATFORM_GOALS = $(patsubst demo,demo readme-check,$(GOALS))

.PHONY: platform-check arm64-check test-libraries
platform-check: ## run the demo, the README and the tests that depend on libraries in a new Debian 13, as an ordinary user (SUITE= GOALS=)
	$(Q)scripts/platform-check $(SUITE) 'for goal in $(PLATFORM_GOALS); do make -s WERROR=1 $$goal; done'

arm64-check: ## cross-build for arm64 in a new Debian 13, and run the unit tests and the demo with qemu-user
	$(Q)scripts/platform-check $(SUITE) 'scripts/install-deps arm64; \
	    export WERROR=1 CROSS_COMPILE=aarch64-linux-gnu- EMULATOR="$$PWD/scripts/tools/qemu-one-cpu"; \
	    export CK_TIMEOUT_MULTIPLIER=10 ROUNDS=0.05; \
	    make -s -j$(JOBS) all; scripts/run-tests "unit -j$(JOBS)" demo-check'

# What another version of RocksDB, libmicrohttpd, SQLite or the compilers can break.
LIBRARY_CLUSTER_TESTS := damaged_table,damaged_row,damaged_log,lost_wal,erasure,access,examples
test-libraries:
	$(Q)scripts/install-deps build test fuzz
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) all cluster-tools $(BUILD)/unit/store $(BUILD)/unit/http
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) failpoints
	$(Q)CK_TIMEOUT_MULTIPLIER=4 MAKE="$(MAKE)" scripts/run-tests "cluster ONLY=$(LIBRARY_CLUSTER_TESTS)" \
	    -- formats-check api-check proxy-check prosody-check "fuzz-live LIVE_SECONDS=3" fuzz-api-run \
	    "requirements-check T=names" \
	    --nice "unit T=store" "unit T=http" "CC=clang BUILD=$(BUILD)-clang -j$(JOBS) demo-check"
