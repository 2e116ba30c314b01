# SPDX-License-Identifier: Apache-2.0
# The data that each release has written, and that all later ones must read; see tests/formats/README.md.

$(BUILD)/tools/kinds: $(PLAIN)/tests/lib/tools/kinds.o $(call archives,store $(NEED_store) wire)
	$(call link,store $(NEED_store))

.PHONY: formats-check formats-sample
formats-check: all $(BUILD)/tools/preload.so ## read the data directories, backups and certificates of all releases (T=name)
	$(Q)$(RUN_SUITE).formats.run $(T)

formats-sample: all $(BUILD)/tools/kinds $(BUILD)/tools/preload.so ## write this data for the current version (REPLACE=1 until it is released)
	$(Q)$(RUN_SUITE).formats.make $(if $(filter 1,$(REPLACE)),--replace)
