# SPDX-License-Identifier: Apache-2.0
# A single non-recursive Makefile. All products are in $(BUILD).
#
#   V=1                       print the commands
#   DEBUG=1                   build for a debugger (-O0)
#   WERROR=1                  warnings are errors, as in `make test-all` and in CI
#   JEMALLOC=0|1              link lethed with jemalloc (default: if it is installed)
#   SANITIZE=address|thread|undefined|address,undefined
#   FAILPOINTS=1              build for tests that break things: with failpoints (LETHE_FAIL=list shows them),
#                             and with safety rules that can be switched off (LETHE_MUTANT=name)
#   FEATURE_LEVEL=n           build with a lower feature level (for tests)
#   BUILD=folder              folder for products (default: build, build-release or build-<sanitizer>)
#   TESTED_ROCKSDB=x.y        build with this version of RocksDB, in order to test it (see src/store/README.md)
#   ROCKSDB=system|release    the system's RocksDB, or that of `make rocksdb` (default for packages and some benchmarks)
#   PROFILED=1                install or package the lethed of `make profiled`, as a release does
#   ROCKSDB_LIBS=flags        link with these in place of the system's -lrocksdb
#   UTF8PROC_LIBS=flags       likewise for -lutf8proc
#   T=module                  with `make unit`: only the tests of this module; also module/suite, module/test
#   CC AR PKG_CONFIG          the tools; CPPFLAGS, CFLAGS, LDFLAGS and LDLIBS follow our flags, so they override them
#   CROSS_COMPILE=prefix      prefix of these tools for a cross build, such as aarch64-linux-gnu-
#   CC_FOR_BUILD=cc           in a cross build: compiles the tools that run during the build
#   EMULATOR=command          in a cross build: runs the programs, for manual pages, `make unit` and `make demo-check`

# Stops with the reason if this system cannot build Lethe. It comes first, because the rest needs a newer make than that
# of macOS, and GNU tools.
check_system = $(if $(shell PKG_CONFIG='$(PKG_CONFIG)' TESTED_ROCKSDB='$(TESTED_ROCKSDB)' \
               scripts/install-deps --system || echo refused),$(error this system cannot build Lethe))
ifneq ($(shell uname -s),Linux)
$(check_system)
endif

empty :=
comma := ,
ifneq ($(filter rocksdb bench-chat bench-compare bench-erasures bench-growth bench-purges bench-restore bench-sick,$(MAKECMDGOALS)),)
ROCKSDB ?= release
endif
DEB_ROCKSDB := $(or $(ROCKSDB),release)
ROCKSDB ?= system
ifeq ($(filter system release,$(ROCKSDB)),)
$(error ROCKSDB must be system or release)
endif
ifneq ($(filter-out 1,$(PROFILED)),)
$(error PROFILED must be 1 or empty)
endif
SUFFIX := $(if $(SANITIZE),-$(subst $(comma),-,$(SANITIZE)))$(if $(FAILPOINTS),-failpoints)$(if $(FEATURE_LEVEL),-level-$(FEATURE_LEVEL))
BUILD ?= build$(if $(filter release,$(ROCKSDB)),-release)$(SUFFIX)
# A build for tests compiles only a part of the sources again. All other objects are those of the plain build.
#   FAILPOINTS=1              sources that contain failpoints or assert_in_tests, and the mutated copies of tests/mutants
#   SANITIZE=address,...      the programs, but not their tests
PLAIN := $(BUILD)
COMPILED_AGAIN := %
ifneq ($(FAILPOINTS),)
PLAIN := $(patsubst %-failpoints,%,$(BUILD))
MUTANT_FILES := $(wildcard tests/mutants/*.txt)
MUTATED := $(sort $(shell sed -n 's/^in //p' $(MUTANT_FILES)))
COMPILED_AGAIN := $(MUTATED) $(shell grep -rlE --include='*.c' 'FAILPOINT|failpoint_start|assert_in_tests' src cmd)
else ifneq ($(filter address%,$(SANITIZE)),)
PLAIN := $(patsubst %$(SUFFIX),%,$(BUILD))
COMPILED_AGAIN := src/% cmd/% tests/bench/%
endif
object_of = $(if $(filter $(COMPILED_AGAIN),$(1)),$(BUILD)$(if $(filter $(MUTATED),$(1)),/mutated),$(PLAIN))/$(1:.c=.o)
objects_of = $(foreach source,$(1),$(call object_of,$(source)))
VERSION := $(shell cat VERSION)
ifneq ($(CROSS_COMPILE),)
CC := $(CROSS_COMPILE)gcc
AR := $(CROSS_COMPILE)ar
CC_FOR_BUILD ?= cc
endif
CC_FOR_BUILD ?= $(CC)
PKG_CONFIG ?= $(CROSS_COMPILE)pkg-config
PKG_CONFIG_FOR_BUILD ?= pkg-config
PYTHON ?= python3
PREFIX ?= /usr/local
JOBS ?= $(shell nproc)

ifeq ($(V),1)
Q :=
say = @:
else ifneq ($(findstring s,$(firstword -$(MAKEFLAGS))),)
Q := @
say = @:
else
Q := @
say = @printf '%-6s %s\n'
endif

# ---- modules: each links only the modules in its NEED_ line --------------------------------------
MODULES := base text sys raft wire raftlog store msg backup certificate net node http client ctl config restore load
NEED_base :=
NEED_text := base
NEED_sys := base
NEED_raft := base
NEED_wire := raft base
NEED_raftlog := base sys
NEED_store := raftlog base sys
NEED_msg := store raftlog sys wire raft base
NEED_backup := wire raft base
NEED_certificate := text sys base
NEED_net := wire sys raft base
NEED_node := certificate text net msg store raftlog raft wire sys base
NEED_http := backup text node certificate net msg store raftlog raft wire sys base
NEED_client := text sys base
# ctl uses only the code of msg and store that checks the rows of a backup, and so does not load RocksDB.
NEED_ctl := backup msg store wire raft certificate client text sys base
NEED_config := text sys base
NEED_restore := backup msg store raftlog wire raft sys base
NEED_load := client text sys base
# A module is a folder of src, except for the load generator.
FOLDER_load := tests/bench/load

# Libraries, by their names for pkg-config.
PACKAGES_base := zlib libxxhash
PACKAGES_text := jansson
PACKAGES_store = $(ROCKSDB_$(ROCKSDB)) libcrypto
PACKAGES_msg := libutf8proc
PACKAGES_backup := libzstd
PACKAGES_certificate := libcrypto
PACKAGES_net := libevent_core libevent_pthreads libevent_openssl libssl libcrypto
PACKAGES_http := libmicrohttpd gnutls
PACKAGES_client := libcurl
PACKAGES_load := libevent_core libevent_extra libssl libcrypto
PACKAGES_config := yaml-0.1
# Tests compare our JSON with jansson.
PACKAGES_tests := check jansson

PROGRAMS := lethed lethectl lethe-bench
NEED_lethed := config restore http $(NEED_http)
NEED_lethectl := ctl $(NEED_ctl)
NEED_lethe-bench := load $(NEED_load)
# Sanitizers have allocators of their own.
JEMALLOC ?= $(if $(SANITIZE),0,$(shell $(PKG_CONFIG) --exists jemalloc && echo 1))
PACKAGES_lethed = $(if $(filter 1,$(JEMALLOC)),jemalloc)

# $(call once,NAME,text) in the definition of NAME: computes it when it is first used, and never if nothing is built.
once = $(eval $(1) := $$(2))$(2)
pkg_config = $(shell $(PKG_CONFIG) $(1) $(sort $(foreach r,$(2),$(PACKAGES_$(r)))))$(if $(filter 0,$(.SHELLSTATUS)),, \
             $(error a library or $(PKG_CONFIG) is missing: run scripts/install-deps build))$(if \
             $(and $(filter store,$(2)),$(filter system,$(ROCKSDB))),$(check_system))
ROCKSDB_system := rocksdb
ROCKSDB_release = $(or $(ROCKSDB_FOLDER),$(error the release build of RocksDB has failed))/rocksdb.pc
ROCKSDB_FOLDER ?= $(call once,ROCKSDB_FOLDER,$(shell CROSS_COMPILE='$(CROSS_COMPILE)' scripts/release-rocksdb))
ROCKSDB_VERSION = $(call once,ROCKSDB_VERSION,$(shell $(PKG_CONFIG) --modversion $(ROCKSDB_$(ROCKSDB))))
ROCKSDB_BUILD := $(ROCKSDB)
ROCKSDB_LIBS ?= -lrocksdb
UTF8PROC_LIBS ?= -lutf8proc
libs = $(patsubst -lrocksdb,$(ROCKSDB_LIBS),$(patsubst -lutf8proc,$(UTF8PROC_LIBS),$(call pkg_config,--libs,$(1)))) \
       -lm $(LDLIBS)
archives = $(foreach r,$(1),$(BUILD)/lib/$(r).a)

# ---- flags ------------------------------------------------------------------------------------
WARN := -Wall -Wextra -Wshadow -Wpointer-arith -Wstrict-prototypes -Wmissing-prototypes \
        -Wvla -Wundef -Wswitch-enum -Wformat=2 -Wno-format-nonliteral -Wimplicit-fallthrough
ifeq ($(WERROR),1)
WARN += -Werror
endif
OPTIMIZE := $(if $(filter 1,$(DEBUG)),-O0,-O2 -fno-omit-frame-pointer)
# Those of the flags that compile without a warning. This omits flags of other processors, and _FORTIFY_SOURCE if the
# compiler or the packager has set another level, or there is no optimization.
accepted = $(foreach flag,$(1),$(shell echo 'int main(void) { return 0; }' | $(CC) -Werror $(OPTIMIZE) $(flag) \
               $(CPPFLAGS) $(CFLAGS) -include string.h -x c -S -o /dev/null - 2>/dev/null && echo $(flag)))
HARDEN = $(call once,HARDEN,$(call accepted,-D_FORTIFY_SOURCE=2 -fstack-protector-strong -fstack-clash-protection \
             -fcf-protection=full -mbranch-protection=standard) -fPIE)
PLAIN_FLAGS = $(OPTIMIZE) $(HARDEN)
BUILD_FLAGS = $(PLAIN_FLAGS)
LINK_FLAGS = -pie -Wl,-z,relro,-z,now,-z,noexecstack,--as-needed,--build-id
ifneq ($(SANITIZE),)
# Reports need no more than line numbers.
BUILD_FLAGS := -O1 -g1 -fno-omit-frame-pointer -fsanitize=$(SANITIZE) -fno-sanitize-recover=all
# GCC's shared library of UBSan has 6 MiB of variables, which each test would search for leaks.
LINK_FLAGS = -fsanitize=$(SANITIZE) $(if $(findstring undefined,$(SANITIZE)),$(call accepted,-static-libubsan))
# By default 256 MiB of freed memory are kept, and cleared, and each allocation stores 30 callers: a third of the time of
# the unit tests.
export ASAN_OPTIONS ?= quarantine_size_mb=4:malloc_context_size=5:allocator_release_to_os_interval_ms=-1
endif
ifneq ($(FAILPOINTS),)
TEST_FLAGS += -DLETHE_FAILPOINTS=1
endif
ifneq ($(SANITIZE)$(FAILPOINTS),)
TEST_FLAGS += -DLETHE_TEST_ASSERTIONS=1
endif
ifneq ($(FEATURE_LEVEL),)
TEST_FLAGS += -DLETHE_FEATURE_LEVEL=$(FEATURE_LEVEL)
endif
PACKAGE_FLAGS = $(call once,PACKAGE_FLAGS,$(call pkg_config,--cflags,$(MODULES)))
TEST_PACKAGE_FLAGS = $(call once,TEST_PACKAGE_FLAGS,$(call pkg_config,--cflags,tests))
flags_with = -std=gnu11 -pthread -g $(1) $(WARN) -D_GNU_SOURCE -DLETHE_VERSION='"$(VERSION)"' \
             -DLETHE_ROCKSDB_VERSION='"$(ROCKSDB_VERSION)"' -DLETHE_ROCKSDB_BUILD='"$(ROCKSDB_BUILD)"' \
             -iquote src -iquote $(PLAIN)/gen $(PACKAGE_FLAGS) -MMD -MP $(CPPFLAGS) $(CFLAGS)
CFLAGS_ALL = $(call flags_with,$(BUILD_FLAGS) $(TEST_FLAGS))
LDFLAGS_ALL = -pthread $(LINK_FLAGS) $(CFLAGS) $(LDFLAGS)

# The recipes for an archive, and for a program that uses the libraries of the modules $(1).
define archive
@mkdir -p $(@D)
$(say) AR $@
$(Q)rm -f $@ && $(AR) rcs $@ $(filter %.o,$^)
endef
define link
@mkdir -p $(@D)
$(say) LINK $@
$(Q)$(CC) $(LDFLAGS_ALL) -o $@ -Wl,--start-group $^ -Wl,--end-group $(call libs,$(1))
endef

.DELETE_ON_ERROR:
.SECONDARY:
.PHONY: all
all: $(PROGRAMS:%=$(BUILD)/bin/%) ## build the programs, in $(BUILD)/bin
	@echo "built $^; to start a node: make run"

.PHONY: rocksdb
rocksdb: ## build the RocksDB that releases contain, once, and print its folder
	$(Q)scripts/install-deps rocksdb
	$(Q)CROSS_COMPILE='$(CROSS_COMPILE)' scripts/release-rocksdb

# ---- compile, archive, link -------------------------------------------------------------------
sources = $(wildcard $(addprefix $(or $(FOLDER_$(1)),src/$(1))/,*.c */*.c */*/*.c))
define module_rules
$(BUILD)/lib/$(1).a: $$(call objects_of,$$(call sources,$(1)))
	$$(archive)
endef
$(foreach module,$(MODULES),$(eval $(call module_rules,$(module))))

define object_rule
$(1)/%.o: %.c
	@mkdir -p $$(@D)
	$$(say) CC $$<
	$$(Q)$$(CC) $(if $(filter $(BUILD),$(1)),$$(CFLAGS_ALL),$$(call flags_with,$$(PLAIN_FLAGS))) \
	    $$(INCLUDE_$$(firstword $$(subst /, ,$$*))) $$(if $$(filter tests/unit/%,$$*),$$(QUICK)) -c -o $$@ $$<
endef
$(foreach folder,$(sort $(BUILD) $(PLAIN)),$(eval $(call object_rule,$(folder))))

$(BUILD)/mutated/%.c: %.c $(MUTANT_FILES) tests/mutants/catalog.py
	$(Q)$(PYTHON) tests/mutants/catalog.py $< $@
$(BUILD)/mutated/%.o: $(BUILD)/mutated/%.c
	$(say) CC $<
	$(Q)$(CC) $(CFLAGS_ALL) -iquote $(*D) -include tests/mutants/mutant.h -Wno-misleading-indentation -c -o $@ $<

INCLUDE_tests = -iquote tests/lib/c -iquote tests/sim -iquote tests/bench -iquote . $(TEST_PACKAGE_FLAGS)
# Unit tests take longer to compile than to run.
QUICK := -O0 -U_FORTIFY_SOURCE

MAIN_lethe-bench := tests/bench/lethe_bench.c
main_sources = $(or $(MAIN_$(1)),$(wildcard cmd/$(1)/*.c))
define program_rules
$(BUILD)/bin/$(1): $$(call objects_of,$$(call main_sources,$(1))) $$(call archives,$$(NEED_$(1)))
	$$(call link,$(1) $$(NEED_$(1)))
endef
$(foreach program,$(PROGRAMS),$(eval $(call program_rules,$(program))))

# ---- unit tests: one Check program per module ---------------------------------------------------
SLOWEST_FIRST := node http store msg net
UNIT_MODULES := $(SLOWEST_FIRST) $(filter-out $(SLOWEST_FIRST),$(notdir $(patsubst %/,%,$(wildcard tests/unit/*/))))
# Shared by all tests. The linker takes from it what a program uses.
TEST_LIB := $(BUILD)/lib/tests.a
$(TEST_LIB): $(call objects_of,$(wildcard tests/lib/c/*.c))
	$(archive)

$(BUILD)/unit/%: private LINK_FLAGS += -Wl,--wrap=_mark_point,--wrap=_tcase_add_test,--wrap=clock_gettime
$(BUILD)/unit/raftlog $(BUILD)/unit/store: private LINK_FLAGS += -Wl,--wrap=fsync
$(BUILD)/unit/store: private LINK_FLAGS += -Wl,--wrap=rocksdb_perfcontext_metric,--wrap=rocks_visit_range_tombstones \
    -Wl,--wrap=rocksdb_get_options_from_string,--wrap=rocksdb_compact_range_cf_opt,--wrap=file_disk_of \
    -Wl,--wrap=rocksdb_write,--wrap=rocksdb_set_options_cf,--wrap=file_allocate_ahead \
    -Wl,--wrap=rocksdb_readoptions_set_ignore_range_deletions,--wrap=rocksdb_options_set_disable_auto_compactions
$(BUILD)/unit/sys: private LINK_FLAGS += -Wl,--wrap=statvfs
$(BUILD)/unit/node: private LINK_FLAGS += -Wl,--wrap=rocksdb_perfcontext_metric
$(BUILD)/unit/http: private LINK_FLAGS += -Wl,--wrap=MHD_add_response_header
define unit_rules
$(BUILD)/unit/$(1): $$(call objects_of,$$(wildcard tests/unit/$(1)/*.c)) $(TEST_LIB) $$(call archives,$(1) $$(NEED_$(1)))
	$$(call link,tests $(1) $$(NEED_$(1)))
endef
$(foreach module,$(UNIT_MODULES),$(eval $(call unit_rules,$(module))))

# Unit tests and simulators sync their files often, which costs little in memory.
MEMORY_DIR := $(shell [ "$$(df --output=avail /dev/shm 2>/dev/null | tail -n 1)" -gt 2000000 ] 2>/dev/null && echo /dev/shm)
FAST_TMP := $(or $(TMPDIR),$(MEMORY_DIR),/tmp)
unit unit-threads: export TMPDIR := $(FAST_TMP)

.PHONY: unit
# Twice as many programs as processors: they often wait.
unit: $(if $(T),$(BUILD)/unit/$(firstword $(subst /, ,$(T))),$(UNIT_MODULES:%=$(BUILD)/unit/%)) ## run the unit tests (T=module, module/suite or module/test)
	$(Q)$(if $(T),$(EMULATOR) $^,EMULATOR="$(EMULATOR)" scripts/run-programs $$((2 * $(JOBS))) $^)

# $(RUN_SUITE).system.api.run runs the Python module tests/system/api/run.py.
RUN_SUITE = BUILD=$(BUILD) $(PYTHON) -m tests

# Further targets, by subject.
include $(sort $(wildcard scripts/mk/*.mk))

.PHONY: clean
clean: ## delete all build folders
	rm -rf build build-* compile_commands.json

-include $(shell find $(sort $(BUILD) $(PLAIN)) -name '*.d' -type f 2>/dev/null)
