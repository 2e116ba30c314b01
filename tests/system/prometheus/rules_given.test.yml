# SPDX-License-Identifier: Apache-2.0
# The first three alerts, with their texts. Each time lists exactly the alerts that fire, because `fires` alone
# would miss a rule that fires too early.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 15s
tests:
  - name: a log with a million and one entries for five minutes
    interval: 15s
    input_series:
      - series: 'lethe_raft_log_count{instance="a",slot="7"}'
        values: '1000001x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m15s
        exp_samples:
          - {labels: '{alertname="LetheLogTooLarge"}', value: 1}

  - name: exactly a million is not too large
    interval: 15s
    input_series:
      - series: 'lethe_raft_log_count{instance="a",slot="7"}'
        values: '1000000x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: a replica lacks more than 10000 entries for ten minutes
    interval: 15s
    input_series:
      - series: 'lethe_replica_lag_entries{instance="a",slot="7",replica="3"}'
        values: '10001x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m15s
        exp_samples:
          - {labels: '{alertname="LetheReplicaLagging"}', value: 1}

  - name: a replica lags and catches up in between
    interval: 15s
    input_series:
      - series: 'lethe_replica_lag_entries{instance="a",slot="7",replica="3"}'
        values: '20000x30 0x2 20000x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []

  - name: more than 100000 delete records for an hour
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '100001x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="LetheTooManyDeleteRecords"}', value: 1}

  - name: exactly 100000 delete records
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '100000x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 69m
        exp_samples: []

  - name: texts of the three alerts
    interval: 1m
    input_series:
      - series: 'lethe_raft_log_count{instance="a",slot="7"}'
        values: '2000000x70'
      - series: 'lethe_replica_lag_entries{instance="a",slot="7",replica="3"}'
        values: '20000x70'
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '150000x70'
    alert_rule_test:
      - eval_time: 65m
        alertname: LetheLogTooLarge
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, slot: "7"}
            exp_annotations:
              summary: "The log of slot 7 on a has 2000000 entries"
              description: "Log compaction is too slow, or a lagging replica prevents it."
              runbook_url: file:///usr/share/doc/lethe/reference/alerts.md#lethelogtoolarge
      - eval_time: 65m
        alertname: LetheReplicaLagging
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, slot: "7", replica: "3"}
            exp_annotations:
              summary: "Node 3 lags by 20000 entries in slot 7"
              description: "The lag is the last log index of the leader minus the last one that the replica confirmed."
              runbook_url: file:///usr/share/doc/lethe/reference/alerts.md#lethereplicalagging
      - eval_time: 65m
        alertname: LetheTooManyDeleteRecords
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, slot: "7"}
            exp_annotations:
              summary: "Slot 7 on a has 150000 delete records"
              description: "Records are removed after delete_log.retention_days, if all replicas have applied them."
              runbook_url: file:///usr/share/doc/lethe/reference/alerts.md#lethetoomanydeleterecords
