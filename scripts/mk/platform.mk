# Tests on other systems than this one.
# platform-check and arm64-check work in a new Debian system, and need root or sudo.
#
#   make platform-check SUITE=bookworm             Debian 12 instead of 13
#   make platform-check GOALS="demo test test-all" all tests of CI
#   make platform-check KEEP=folder                keep the system, and use it again
SUITE ?= trixie
GOALS ?= demo test-libraries
# Right after the demo, the system has only what a reader of the README has.
PLATFORM_GOALS = $(patsubst demo,demo readme-check,$(GOALS))

.PHONY: platform-check arm64-check test-libraries rocksdb-check clang-check
platform-check: ## run the demo, the README and the tests that depend on libraries in a new Debian 13, as an ordinary user (SUITE= GOALS=)
	$(Q)scripts/platform-check $(SUITE) 'for goal in $(PLATFORM_GOALS); do make -s WERROR=1 $$goal; done'

arm64-check: ## cross-build for arm64 in a new Debian 13, and run the unit tests and the demo with qemu-user
	$(Q)scripts/platform-check $(SUITE) 'scripts/install-deps arm64; \
	    export WERROR=1 CROSS_COMPILE=aarch64-linux-gnu- EMULATOR="$$PWD/scripts/tools/qemu-one-cpu"; \
	    export CK_TIMEOUT_MULTIPLIER=10 ROUNDS=0.05; \
	    make -s -j$(JOBS) all; scripts/run-tests "unit -j$(JOBS)" demo-check'

# What another version of RocksDB or libmicrohttpd can break. It is short, because it follows all other tests in CI.
LIBRARY_CLUSTER_TESTS := damaged_table,damaged_row,damaged_log,erasure,erasure_campaign,access
LIBRARY_API_TESTS := test_http test_bad_input test_connections test_overload test_access
test-libraries:
	$(Q)scripts/install-deps build test
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) system-programs" \
	    --then "cluster-run ONLY=$(LIBRARY_CLUSTER_TESTS)" \
	    -- "api-check T='$(LIBRARY_API_TESTS)'" \
	    -- formats-check "requirements-check T=names" \
	    -- "build: -j$(JOBS) $(BUILD)/unit/store $(BUILD)/unit/http" "unit T=store ROUNDS=0.2" "unit T=http ROUNDS=0.2" \
	       "unit T=$(FULL_DISK_TEST)"

rocksdb-check: test-libraries ## test a version of RocksDB in depth (TESTED_ROCKSDB= one that the build refuses)
	$(Q)$(RUN_STEPS) "unit T=store ROUNDS=3"
	$(Q)$(RUN_SUITE).cluster.run --only each_write_fails
	$(Q)$(RUN_SUITE).cluster.run --only erasure_campaign --rounds 500

clang-check: ## build with clang, and run the demo
	$(Q)scripts/install-deps build fuzz
	$(Q)$(MAKE) --no-print-directory -j$(JOBS) CC=clang WERROR=1 BUILD=$(BUILD)-clang demo-check
