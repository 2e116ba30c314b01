# SPDX-License-Identifier: Apache-2.0
# Tests that span more than a day. promtool evaluates all rules at each interval, so the interval is long.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 5m
tests:
  - name: backups stop; a node that lags or restarts changes nothing; the next backup ends the alert
    interval: 1m
    input_series:
      - series: 'lethe_last_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '3600x1700 102000x60'
      - series: 'lethe_last_backup_timestamp_seconds{job="lethe",instance="b"}'
        values: '0x1640 _x10 3600x110'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 26h50m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="LetheBackupOld"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28h30m
        exp_samples: []
    alert_rule_test:
      - eval_time: 28h
        alertname: LetheBackupOld
        exp_alerts:
          - exp_labels: {job: lethe, severity: warning}
            exp_annotations:
              summary: "The last complete backup ended 1d 3h 0m 0s ago"
              description: "A restore would lose all later messages, and undo all later deletes."
              runbook_url: file:///usr/share/doc/lethe/reference/alerts.md#lethebackupold
