# SPDX-License-Identifier: Apache-2.0
# The packages of the clients, and all files of a release. docs/releasing.md has the steps of a release.
TAR_GZ := tar --sort=name --owner=0 --group=0 --numeric-owner -czf

# ---- the clients: built in a copy, because their tools write beside the source ----
CLIENT_PACKAGES = $(abspath $(BUILD))/clients
CLIENTS_TREE = $(abspath $(BUILD))/clients-tree
PROSODY_MODULE := mod_storage_lethe

.PHONY: client-packages
# Debian installs the tools for its own Python, which need not be the first on the PATH.
client-packages: PYTHON := $(or $(wildcard /usr/bin/python3),$(PYTHON))
client-packages: ## build the packages of the clients for Python, TypeScript and Prosody, in $(BUILD)/clients
	$(Q)scripts/install-deps clients
	$(Q)rm -rf $(CLIENT_PACKAGES) $(CLIENTS_TREE) && mkdir -p $(CLIENT_PACKAGES) && cp -R api/clients $(CLIENTS_TREE)
# Each package has the page that the clients share.
	$(Q)set -e; for page in python/lethe/clients.md typescript/clients.md; do \
	    cp docs/reference/clients.md $(CLIENTS_TREE)/$$page; \
	    sed -i "s,\.\./\.\./\.\./docs/reference/clients\.md,$${page#*/}," $(CLIENTS_TREE)/$${page%%/*}/README.md; done
	$(Q)cd $(CLIENTS_TREE)/python && $(PYTHON) -m build --no-isolation >build.log 2>&1 || { cat build.log >&2; exit 1; }
	$(Q)cp $(CLIENTS_TREE)/python/dist/lethe_client-$(VERSION)-py3-none-any.whl $(CLIENT_PACKAGES)
# The versions of setuptools differ in how they spell this name.
	$(Q)cp $(CLIENTS_TREE)/python/dist/lethe?client-$(VERSION).tar.gz $(CLIENT_PACKAGES)/lethe_client-$(VERSION).tar.gz
	$(Q)cd $(CLIENTS_TREE)/typescript && npm pack --offline --loglevel=warn && cp lethe-client-$(VERSION).tgz $(CLIENT_PACKAGES)
	$(Q)cp LICENSE api/clients/prosody/README.md $(CLIENTS_TREE)/prosody/$(PROSODY_MODULE)
	$(Q)$(TAR_GZ) $(CLIENT_PACKAGES)/$(PROSODY_MODULE)-$(VERSION).tar.gz -C $(CLIENTS_TREE)/prosody $(PROSODY_MODULE)

# ---- a release: everything is built from the archive, so it contains nothing that is not committed ----
RELEASE = $(BUILD)/release
RELEASE_TREE = $(BUILD)/release-tree
ARCHITECTURE = $(shell dpkg --print-architecture)
RELEASE_IMAGE = $(RELEASE)/lethe-$(VERSION)-image-$(ARCHITECTURE).tar
RELEASE_PROGRAMS = lethe-$(VERSION)-linux-$(ARCHITECTURE)
PROGRAMS_TREE = $(RELEASE_TREE)/build/$(RELEASE_PROGRAMS)
IN_RELEASE_TREE = --no-print-directory -C $(RELEASE_TREE) BUILD=build
refuse_release = { echo "release: $(1)" >&2; exit 1; }

# The first stage of the Dockerfile builds the package, on Debian 12. The image and the archive for /usr/local have the
# files of that package, so its debug symbols fit all three. No two trainings give the same program, so the image must
# get that stage from Docker's cache; a test compares them.
.PHONY: release
release: ## build and test the source archive, the package, the programs, the image and the clients of the last commit, in $(BUILD)/release
	$(Q)git diff --quiet HEAD || $(call refuse_release,commit your changes first)
	$(Q)grep -qx '## $(VERSION) ([0-9-]\{10\})' CHANGELOG.md || $(call refuse_release,CHANGELOG.md has no $(VERSION) with a date)
	$(Q)grep -q '^lethe ($(VERSION)) stable;' conf/debian/changelog || $(call refuse_release,conf/debian/changelog has no $(VERSION))
	$(Q)git cat-file -e HEAD:tests/formats/$(VERSION) || $(call refuse_release,run make formats-sample and commit its data)
	$(Q)rm -rf $(RELEASE) $(RELEASE_TREE) && mkdir -p $(RELEASE) $(RELEASE_TREE)
	$(Q)git -c tar.umask=022 archive --prefix=lethe-$(VERSION)/ --output=$(RELEASE)/lethe-$(VERSION).tar.gz HEAD
	$(Q)tar -xzf $(RELEASE)/lethe-$(VERSION).tar.gz -C $(RELEASE_TREE) --strip-components=1
# Debian's mirrors drop an old source, so the release has that of RocksDB, and is built with this copy.
	$(Q)scripts/release-rocksdb --source $(RELEASE) && cp $(RELEASE)/rocksdb_*.tar.gz $(RELEASE_TREE)/scripts
	$(Q)$(MAKE) $(IN_RELEASE_TREE) client-packages
	$(Q)cp $(RELEASE_TREE)/build/clients/* $(RELEASE)
	$(Q)scripts/base-image lethe-base:bookworm
	$(Q)docker build --target build --build-arg BASE=lethe-base:bookworm --build-arg ROCKSDB=release \
	    --build-arg PROFILED=1 -t lethe-build $(RELEASE_TREE)
	$(Q)docker run --rm lethe-build sh -c 'cd build/deb && tar -c lethe_*.deb lethe-dbgsym_*.deb' | tar -x -C $(RELEASE)
	$(Q)dpkg-deb --extract $(RELEASE)/lethe_*.deb $(RELEASE_TREE)/build/package
	$(Q)mv $(RELEASE_TREE)/build/package/usr $(PROGRAMS_TREE)
	$(Q)$(call relocate,$(PROGRAMS_TREE)/share,/usr/local)
	$(Q)install -m 644 LICENSE $(PROGRAMS_TREE)/share/doc/lethe
	$(Q)install -D -m 644 -t $(PROGRAMS_TREE)/lib/systemd/system $(INSTALL_UNITS:%=conf/systemd/%)
	$(Q)$(TAR_GZ) $(RELEASE)/$(RELEASE_PROGRAMS).tar.gz -C $(RELEASE_TREE)/build $(RELEASE_PROGRAMS)
	$(Q)$(MAKE) $(IN_RELEASE_TREE) BASE=lethe-base:trixie BUILD_BASE=lethe-base:bookworm TAG=lethe:$(VERSION) \
	    REVISION=$(REVISION) PROFILED=1 docker
	$(Q)docker save --output $(RELEASE_IMAGE) lethe:$(VERSION) && gzip -n $(RELEASE_IMAGE)
	$(Q)cd $(RELEASE) && chmod 644 * && files=$$(ls) && sha256sum $$files >SHA256SUMS && cat SHA256SUMS
	$(Q)$(RUN_SUITE).system.package.release
	$(Q)$(MAKE) --no-print-directory shipped-check

# The compiler makes other code from a profile, so the suites run again, with the very program of the release. These
# cluster tests need no other build of it, such as that with failpoints.
SHIPPED_CLUSTER_TESTS := $(LIBRARY_CLUSTER_TESTS),kill_any,catch_up_in_full,table_without_space
.PHONY: shipped-check processor-check
SHIPPED = $(BUILD)/shipped
shipped-check: export LETHED = $(abspath $(SHIPPED))/usr/bin/lethed
shipped-check: ## test the API, the clients, old data and clusters with the lethed of `make release` (RELEASE= folder of the packages)
	$(Q)rm -rf $(SHIPPED) && mkdir -p $(SHIPPED) && dpkg-deb --extract $(RELEASE)/lethe_*.deb $(SHIPPED)
# addr2line finds the symbols beside the program.
	$(Q)dpkg-deb --extract $(RELEASE)/lethe-dbgsym_*.deb $(SHIPPED) && mv $(SHIPPED)/usr/lib/debug/.build-id/*/* $(SHIPPED)/usr/bin
	$(Q)$(LETHED) --version | grep 'profiled release build' || $(call refuse_release,the package in $(RELEASE) has no profile)
	$(Q)scripts/install-deps build test test-all qemu
	$(Q)$(RUN_STEPS) "build: -j$(JOBS) system-programs" \
	    --then "cluster-run ONLY=$(SHIPPED_CLUSTER_TESTS)" -- api-check processor-check \
	    -- requirements-check formats-check "clients-check PLACES=fork,loops,cancels,node"

processor-check: $(BUILD)/bin/lethed
	$(Q)$(RUN_SUITE).system.package.processor
