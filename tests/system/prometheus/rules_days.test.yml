# SPDX-License-Identifier: Apache-2.0
# Tests that span more than a day. promtool evaluates all rules at each interval, so the interval is long.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 5m
tests:
  - name: full backups stop, and differential ones continue; a node that lags or restarts changes nothing; the next backup ends the alert
    interval: 1m
    input_series:
      - series: 'lethe_last_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '0+60x1760'
      - series: 'lethe_last_full_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '3600x1700 102000x60'
      - series: 'lethe_last_full_backup_timestamp_seconds{job="lethe",instance="b"}'
        values: '0x1640 _x10 3600x110'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 26h50m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="LetheFullBackupOld"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28h30m
        exp_samples: []
    alert_rule_test:
      - eval_time: 28h
        alertname: LetheFullBackupOld
        exp_alerts:
          - exp_labels: {job: lethe, severity: warning}
            exp_annotations:
              summary: "The last full backup ended 1d 3h 0m 0s ago"
              description: "Every restore depends on a full backup. Until there is a new one, differential backups grow, and old backups keep deleted messages."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefullbackupold

  - name: differential backups stop, and the full one is recent
    interval: 1m
    input_series:
      - series: 'lethe_last_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '3600x250'
      - series: 'lethe_last_full_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '0x250'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h50m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="LetheBackupOld"}', value: 1}
    alert_rule_test:
      - eval_time: 4h
        alertname: LetheBackupOld
        exp_alerts:
          - exp_labels: {job: lethe, severity: warning}
            exp_annotations:
              summary: "The last complete backup ended 3h 0m 0s ago"
              description: "A restore would lose all later messages, and undo all later deletes."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethebackupold
