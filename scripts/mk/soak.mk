# SPDX-License-Identifier: Apache-2.0
# The tests that are too long for CI. `make release-check` runs them all.
#
# The soak has independent jobs of under an hour each, which the nightly workflow runs side by side. Each job
# installs and builds what it needs, and begins at a new seed unless SEED= is given.
SOAK_JOBS := soak-cluster soak-sim soak-mutants soak-suites soak-address soak-thread
NEW_SEED = $(call once,NEW_SEED,$(strip $(shell od -An -N4 -tu4 /dev/urandom)))
SOAK_SEED = SEED=$(if $(CLUSTER_SEED),$(SEED),$(NEW_SEED))

.PHONY: soak soak-tools $(SOAK_JOBS)
soak: ## run all jobs of the soak in turn, in about three hours (SEED=)
	$(Q)BUILD=$(BUILD) scripts/run-tests --commands $(foreach job,$(SOAK_JOBS),"$(MAKE) $(job) $(SOAK_SEED)")

$(SOAK_JOBS): soak-tools
soak-tools:
	$(Q)scripts/install-deps build test test-all clients

soak-cluster: ## run all cluster tests at their full length
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) failpoints cluster-tools" "cluster-long $(SOAK_SEED)"

soak-sim: ## run the simulators with many seeds, also with RocksDB and with sanitizers
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) $(SIM_PROGRAMS)" "build: $(ASAN) -j$(JOBS) sanitized-programs" \
	    --then "sim $(SOAK_SEED) N=4000" \
	    -- "sim-rocks $(SOAK_SEED) N=200" "$(ASAN) scenario" "$(ASAN) sim $(SOAK_SEED) N=400"

soak-mutants: ## run all mutants
	$(Q)$(RUN_STEPS) mutants

soak-suites: ## run the random tests of units, the API and the clients for longer, and the suites that need more tools
	$(Q)scripts/install-deps postgresql postgresql-newest
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) test-programs" "build: $(ASAN) -j$(JOBS) sanitized-programs" \
	    --then "fuzz-live LIVE_SECONDS=60" generated-check "move-check FULL=1" "clients-check FULL=1" kubernetes-check \
	       "prosody-check $(SOAK_SEED) FULL=1" "prosody-histories $(SOAK_SEED) SEEDS=20" \
	       "ops-check FULL=1" "recovery-check FULL=1" \
	    -- "fuzz-api REQUESTS=100000 $(SOAK_SEED)" forwarded-check "nice: unit ROUNDS=3"

soak-address: ## run the cluster tests of CI and the slow unit tests with the sanitizers for addresses and undefined behaviour
	$(Q)$(RUN_STEPS) "build: $(ASAN) -j$(JOBS) failpoints cluster-tools unit-programs" "$(ASAN) cluster $(SOAK_SEED)" \
	    $(foreach module,$(SLOW_MODULES),"$(ASAN) unit T=$(module) ROUNDS=0.2")

soak-thread: ## run the cluster tests of CI and the unit tests of http with the sanitizer for threads
	$(Q)$(RUN_STEPS) "build: $(TSAN) -j$(JOBS) threaded-programs failpoints cluster-tools" \
	    "$(TSAN) cluster $(SOAK_SEED)" "$(TSAN) unit T=http"

# Each command installs and builds what it needs, so one that has failed can be repeated alone. A missing tool is a
# failure, except in the new systems: they lack Go and the services, as a newcomer's does.
.PHONY: release-check
release-check: ## run all tests that CI leaves out, and then `make release`; needs Docker, Go, and about eight hours
	$(Q)scripts/install-deps build test test-all ci docker fuzz bench
	$(Q)CI=true WERROR=1 scripts/run-tests --commands "make soak" "make year" \
	    "once: make fuzz SECONDS=60" "once: make tidy" "make clang-check" \
	    "make platform-check SUITE=bookworm GOALS='demo test test-all' CI=" \
	    "make platform-check SUITE=trixie GOALS='demo test test-all' CI=" "make arm64-check" \
	    "make rocksdb rocksdb-check ROCKSDB=release" "make bench-check" \
	    "make deb-check LETHE_NO_SKIP=1" "make docker-check LETHE_NO_SKIP=1" "make release"
