# SPDX-License-Identifier: Apache-2.0
# Installation, and the Debian package.
#
#   make install                          below /usr/local; configuration in /etc/lethe
#   make install PREFIX=/opt/lethe        only below this folder; configuration in /opt/lethe/etc/lethe
#   make install PREFIX=/usr DESTDIR=dir  for packaging: below dir as if it were /
#   make uninstall                        removes installed files, but not data and changed configuration
#   make deb                              $(BUILD)/deb/lethe_VERSION_ARCHITECTURE.deb
SYSCONFDIR ?= $(if $(filter /usr /usr/ /usr/local /usr/local/,$(PREFIX)),,$(PREFIX:/=))/etc
UNITDIR ?= $(PREFIX)/lib/systemd/system
SYSUSERSDIR ?= $(PREFIX)/lib/sysusers.d
INSTALL_BIN = $(DESTDIR)$(PREFIX)/bin
INSTALL_SHARE = $(DESTDIR)$(PREFIX)/share
INSTALL_CONFIG = $(DESTDIR)$(SYSCONFDIR)/lethe/lethe.yaml

INSTALL_PROGRAMS := lethed lethectl
DAEMON := $(BUILD)/$(if $(PROFILED),profiled,bin)/lethed
INSTALL_UNITS := lethed.service lethe-backup@.service lethe-backup@.timer
# convert-export and move-rooms find these Python packages beside themselves.
INSTALL_PYTHON := scripts/converter scripts/mover api/clients/python/lethe
INSTALL_OPS := $(filter-out %.md,$(wildcard scripts/ops/*))
# They keep their folders, so that the links between them work.
INSTALL_DOCS := LICENSE api/openapi.yaml scripts/ops/README.md $(wildcard *.md api/clients/*/*.md conf/*/*.md) \
                $(wildcard docs/*.md docs/*/*.md docs/*/*/*.md docs/images/* docs/examples/*.py)
INSTALL_MAN = $(foreach page,$(notdir $(MAN_PAGES)),man/man$(patsubst .%,%,$(suffix $(page)))/$(page))
INSTALL_SAMPLES := conf/lethe.yaml conf/prometheus/lethe.rules.yml conf/prometheus/prometheus.yml conf/grafana/lethe.json

# $(call relocate,SHARE,PREFIX): the pages and the alerts name files below /usr. Puts PREFIX into their copies in SHARE.
relocate = find $(1)/lethe $(1)/doc/lethe \( -name '*.md' -o -name '*.yml' \) \
           -exec sed -i -E 's,/usr(/share/(doc/)?lethe),$(2)\1,g' {} +

.PHONY: install install-programs uninstall install-check
install-programs: $(DAEMON) $(BUILD)/bin/lethectl
	$(if $(FAILPOINTS),$(error a build with FAILPOINTS is for tests only))
	install -d $(INSTALL_BIN)
	install -m 755 $^ $(INSTALL_BIN)

# The installed configuration sets only the data directory of the service: the defaults of later versions apply with an
# upgrade. An existing one is not replaced.
$(BUILD)/install/lethe.yaml: conf/lethe.yaml
	@mkdir -p $(@D)
	$(Q)sed 's|^  #data_dir: .*|  data_dir: "/var/lib/lethe"|' $< >$@
	$(Q)grep -q '^  data_dir: "/var/lib/lethe"$$' $@

install: install-programs man $(BUILD)/install/lethe.yaml ## install programs, manual pages, systemd unit, examples and docs (PREFIX= SYSCONFDIR= DESTDIR=)
	install -D -m 644 -t $(INSTALL_SHARE)/man/man1 $(filter %.1,$(MAN_PAGES))
	install -D -m 644 -t $(INSTALL_SHARE)/man/man8 $(filter %.8,$(MAN_PAGES))
	set -e; for file in $(COMPLETIONS); do \
	    install -D -m 644 conf/completion/$${file##*/} $(INSTALL_SHARE)/$$file; done
	install -D -m 644 -t $(INSTALL_SHARE)/lethe $(INSTALL_SAMPLES)
	install -m 755 scripts/convert-export scripts/make-certs scripts/move-rooms $(INSTALL_SHARE)/lethe
	set -e; for folder in $(INSTALL_PYTHON); do \
	    install -D -m 644 -t $(INSTALL_SHARE)/lethe/$${folder##*/} $$folder/*.py; done
	install -D -m 755 -t $(INSTALL_SHARE)/lethe/ops $(INSTALL_OPS)
	set -e; for file in $(INSTALL_DOCS); do install -D -m 644 $$file $(INSTALL_SHARE)/doc/lethe/$$file; done
	$(call relocate,$(INSTALL_SHARE),$(PREFIX))
	sed -i 's,/etc/lethe,$(SYSCONFDIR)/lethe,g' $(INSTALL_SHARE)/doc/lethe/docs/guides/*.md \
	    $(INSTALL_SHARE)/doc/lethe/docs/security.md
	install -D -m 644 conf/systemd/lethe.sysusers $(DESTDIR)$(SYSUSERSDIR)/lethe.conf
	install -d $(DESTDIR)$(UNITDIR) $(dir $(INSTALL_CONFIG))
	set -e; for unit in $(INSTALL_UNITS); do \
	    sed -e 's|/usr/local/|$(PREFIX)/|' -e 's|/etc/lethe/|$(SYSCONFDIR)/lethe/|' conf/systemd/$$unit \
	        >$(DESTDIR)$(UNITDIR)/$$unit; done
	test -e $(INSTALL_CONFIG) || install -m 644 $(BUILD)/install/lethe.yaml $(INSTALL_CONFIG)

uninstall: $(BUILD)/install/lethe.yaml ## remove installed files, but not data and changed configuration
	rm -f $(INSTALL_PROGRAMS:%=$(INSTALL_BIN)/%) $(INSTALL_MAN:%=$(INSTALL_SHARE)/%) $(COMPLETIONS:%=$(INSTALL_SHARE)/%)
	rm -f $(foreach file,$(INSTALL_SAMPLES) convert-export make-certs move-rooms,$(INSTALL_SHARE)/lethe/$(notdir $(file)))
	rm -f $(foreach file,$(INSTALL_OPS),$(INSTALL_SHARE)/lethe/ops/$(notdir $(file)))
	rm -rf $(INSTALL_SHARE)/doc/lethe $(addprefix $(INSTALL_SHARE)/lethe/,$(notdir $(INSTALL_PYTHON)))
	rm -f $(INSTALL_UNITS:%=$(DESTDIR)$(UNITDIR)/%) $(DESTDIR)$(SYSUSERSDIR)/lethe.conf
	if cmp -s $(BUILD)/install/lethe.yaml $(INSTALL_CONFIG); then rm -f $(INSTALL_CONFIG); fi
	-rmdir $(INSTALL_SHARE)/lethe/ops $(INSTALL_SHARE)/lethe
	if [ -d $(dir $(INSTALL_CONFIG)) ]; then rmdir --ignore-fail-on-non-empty $(dir $(INSTALL_CONFIG)); fi

install-check: man ## test install and uninstall in an empty folder
	$(Q)BUILD=$(BUILD) MAKE="$(MAKE)" tests/system/package/install.sh
	$(Q)$(RUN_SUITE).system.package.mirrors

# ---- the same source with another version and a higher feature level, for testing upgrades; only files
# that depend on them are compiled again ----
NEXT_VERSION ?= $(VERSION)+next
NEXT_FEATURE_LEVEL ?= $(shell expr $$(sed -n 's/.*WIRE_FEATURE_LEVEL = \([0-9]*\).*/\1/p' src/wire/level.h) + 1)
NEXT_FILES := $(shell grep -lE 'LETHE_(VERSION|FEATURE_LEVEL)' src/*/*.c src/*/*/*.c cmd/*/*.c)
next_needs = $(foreach file,$(NEXT_FILES),$(if $(filter $(firstword $(subst /, ,$(patsubst src/%,%,$(file)))),$(NEED_$(1))),$(file))) \
             $(call main_sources,$(1))
NEXT_PROGRAMS := $(PROGRAMS:%=$(BUILD)/next/bin/%)

$(call objects_of,$(NEXT_FILES)): VERSION
$(BUILD)/next/%.o: %.c VERSION
	@mkdir -p $(@D)
	$(say) CC "$< ($(NEXT_VERSION))"
	$(Q)$(CC) $(CFLAGS_ALL) -ULETHE_VERSION -DLETHE_VERSION='"$(NEXT_VERSION)"' \
	    -ULETHE_FEATURE_LEVEL -DLETHE_FEATURE_LEVEL=$(NEXT_FEATURE_LEVEL) $(INCLUDE_$(firstword $(subst /, ,$*))) -c -o $@ $<

$(BUILD)/next/src/http/cluster/health.o: $(PLAIN)/gen/openapi_json.h

# These objects take precedence over those in the archives.
define next_rules
$(BUILD)/next/bin/$(1): $$(patsubst %.c,$(BUILD)/next/%.o,$$(call next_needs,$(1))) $$(call archives,$$(NEED_$(1)))
	$$(call link,$(1) $$(NEED_$(1)))
endef
$(foreach program,$(PROGRAMS),$(eval $(call next_rules,$(program))))

.PHONY: next
next: $(NEXT_PROGRAMS) ## build the programs with another version, for testing upgrades (NEXT_VERSION= NEXT_FEATURE_LEVEL=)

# ---- the daemon of the last release, for testing upgrades. It needs the history of the repository ----
RELEASED_COMMIT := b162cc562
$(BUILD)/released/build/bin/lethed:
	$(Q)rm -rf $(BUILD)/released && mkdir -p $(BUILD)/released
	$(Q)git archive $(RELEASED_COMMIT) Makefile VERSION api cmd conf scripts src | tar -x -C $(BUILD)/released
	$(say) BUILD "lethed of $(RELEASED_COMMIT)"
	$(Q)$(MAKE) -s -C $(BUILD)/released BUILD=build DEBUG=1 WERROR=0 SANITIZE= CFLAGS=-g0 build/bin/lethed

.PHONY: released
released: $(if $(shell git cat-file -t $(RELEASED_COMMIT) 2>/dev/null),$(BUILD)/released/build/bin/lethed)

# ---- the Debian package -----------------------------------------------------------------------
DEB_TREE = $(BUILD)/deb/lethe
# $(call build_deb,VERSION,ENVIRONMENT): builds in the copy of the tree. The settings of this make are not passed on.
define build_deb
$(Q)cd $(DEB_TREE) && rm -rf debian && cp -R conf/debian debian && echo '$(1)' >VERSION && \
    sed -i '1s/(.*)/($(subst -,~,$(1)))/' debian/changelog && \
    env -u MAKEFLAGS -u MAKELEVEL -u BUILD -u SANITIZE -u FAILPOINTS ROCKSDB=$(DEB_ROCKSDB) PROFILED=$(PROFILED) $(2) \
    ROCKSDB_SOURCE='$(abspath $(ROCKSDB_SOURCE))' \
    DEB_BUILD_OPTIONS="$${DEB_BUILD_OPTIONS:-nocheck terse}" \
    dpkg-buildpackage --build=binary --no-sign --no-pre-clean --check-builddeps $(if $(DEB_BUILD_OPTIONS),,--build-profiles=nocheck)
endef

.PHONY: deb deb-lint deb-next deb-check
deb: ## build the Debian package for this system, in $(BUILD)/deb (PROFILED=1)
	$(Q)scripts/install-deps build deb $(if $(filter release,$(DEB_ROCKSDB)),rocksdb)
	$(Q)rm -rf $(BUILD)/deb && mkdir -p $(DEB_TREE)
	$(Q)cp -R Makefile LICENSE *.md api cmd conf docs scripts src $(wildcard tests) $(DEB_TREE)
	$(call build_deb,$(VERSION))

deb-lint: deb
	$(Q)scripts/install-deps lintian
	$(Q)lintian --fail-on error $(BUILD)/deb/lethe_$(subst -,~,$(VERSION))_*.changes

# The package of the next version, for tests. It uses the objects of `make deb` again.
deb-next: deb
	$(Q)cd $(DEB_TREE) && touch $(NEXT_FILES)
	$(call build_deb,$(NEXT_VERSION),FEATURE_LEVEL=$(NEXT_FEATURE_LEVEL))

# The package of the last release, for tests. It is kept outside the folder that `make deb` empties.
RELEASED_DEB := $(BUILD)/deb-$(RELEASED_COMMIT)
$(RELEASED_DEB)/done:
	$(Q)rm -rf $(@D) && mkdir -p $(@D) && git archive $(RELEASED_COMMIT) | tar -x -C $(@D)
	$(Q)env -u MAKEFLAGS -u MAKELEVEL -u ROCKSDB $(MAKE) -C $(@D) BUILD=build WERROR=0 deb && touch $@

deb-check: deb-lint deb-next ## check the Debian package with lintian, and test it and the guides for operators in containers with systemd; skipped without a container engine
	$(Q)MAKE="$(MAKE)" scripts/run-tests deb-service-check deb-guides-check deb-growth-check deb-upgrade-check

# The parts of deb-check, with the packages that exist.
.PHONY: deb-service-check deb-guides-check deb-growth-check deb-upgrade-check
deb-service-check:
	$(Q)$(RUN_SUITE).system.package.run

deb-guides-check:
	$(Q)$(RUN_SUITE).system.package.guides

deb-growth-check:
	$(Q)$(RUN_SUITE).system.package.growth

deb-upgrade-check: $(RELEASED_DEB)/done
	$(Q)cp $(RELEASED_DEB)/build/deb/lethe_*.deb $(BUILD)/deb
	$(Q)RELEASED=$(RELEASED_DEB) $(RUN_SUITE).system.package.upgrade
