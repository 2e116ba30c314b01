# SPDX-License-Identifier: Apache-2.0
# `make help` prints this page. `make help ALL=1` prints the comment after ## of each target, and the top of the Makefile.
define HELP
Try it
  make demo         install what is missing, build, and erase a message while a node is down
  make run          start a node on localhost:5001
  make chat         start the example team chat; or: make assistant
Build and install
  make              build the programs, in $(BUILD)/bin; undo: make clean
  make install      install below /usr/local; undo: make uninstall
  make release      build all files of a release; parts: make deb, make docker
Change it
  make format       format all source code; check it: make lint
  make reference    generate the pages for options, lethectl and metrics
Test it (tests/README.md)
  make test         five minutes after the build: unit tests, scenarios, the clients, the requirements
  make test-all     30 minutes: all other tests of CI, with more tools
  make unit         one kind of tests; also: make scenario, make sim, make cluster,
                    make api-check, make fuzz, make mutants
  make soak         more tests, with new seeds, for three hours; all that a release needs: make release-check
Measure it
  make bench-cost   CPU time for each operation; compare with other systems: make bench-compare

All targets and variables: make help ALL=1
endef

.PHONY: help
help: export HELP_TEXT = $(HELP)
help: ## list the main targets (ALL=1: all targets, and the variables)
ifeq ($(ALL),1)
	@sed -n 's/^\([a-z][a-z0-9-]*\):.*## \(.*\)/  \1\t\2/p' Makefile scripts/mk/*.mk | sort | expand -t 20
	@sed -n '3,/^$$/s/^#//p' Makefile
else
	@echo "$$HELP_TEXT"
endif
