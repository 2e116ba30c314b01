# SPDX-License-Identifier: Apache-2.0
# Measures appends/s and reads/s of a single node, with 256 calls in progress and RocksDB in $TMPDIR.
$(BUILD)/bin/bench-node: $(BUILD)/tests/bench/node.o $(call archives,node $(NEED_node))
	$(call link,node $(NEED_node))

.PHONY: bench-node
bench-node: $(BUILD)/bin/bench-node
	$(Q)$<
