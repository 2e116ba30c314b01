# SPDX-License-Identifier: Apache-2.0
# Tests of the commands in the documentation.
.PHONY: guide-check
guide-check: all ## run the commands of README.md and docs/api-guide.md, and compare their output (T= pages)
	$(Q)$(RUN_SUITE).guide.run $(T)
