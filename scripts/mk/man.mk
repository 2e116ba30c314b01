# SPDX-License-Identifier: Apache-2.0
# Manual pages, made from the programs' own tables, and completions.
MAN_PAGES := $(BUILD)/man/lethectl.1 $(BUILD)/man/lethed.8

$(BUILD)/man/lethectl.1: $(BUILD)/bin/lethectl
	@mkdir -p $(@D)
	$(say) MAN $@
	$(Q)$(EMULATOR) $< help man >$@

$(BUILD)/man/lethed.8: $(DAEMON) scripts/tools/help-to-man
	@mkdir -p $(@D)
	$(say) MAN $@
	$(Q)$(EMULATOR) $< --help | scripts/tools/help-to-man lethed 8 $(VERSION) "server of a Lethe cluster" >$@

# Where each shell looks for the files of conf/completion, below share.
COMPLETIONS := bash-completion/completions/lethectl zsh/site-functions/_lethectl \
               fish/vendor_completions.d/lethectl.fish

.PHONY: man man-check
man: $(MAN_PAGES) ## generate the manual pages, in $(BUILD)/man

man-check: all $(MAN_PAGES) ## test the manual pages, the shell completion and the syntax of flags
	$(Q)BUILD=$(BUILD) tests/system/ops/man.sh
