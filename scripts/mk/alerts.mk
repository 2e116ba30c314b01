# SPDX-License-Identifier: Apache-2.0
# Tests of the Prometheus rules (with promtool) and of the Grafana dashboard.
.PHONY: alerts-check
alerts-check: $(BUILD)/bin/lethed ## test the alert rules and the dashboard, also with a live cluster
	$(Q)$(RUN_SUITE).system.prometheus.run $(T)
