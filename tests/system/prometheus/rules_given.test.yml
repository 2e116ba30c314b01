# SPDX-License-Identifier: Apache-2.0
# The three required alerts, with their texts. Each time lists exactly the alerts that fire, because `fires` alone
# would miss a rule that fires too early.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 15s
tests:
  - name: a log of few large entries has over twice its limit for five minutes
    interval: 15s
    input_series:
      - series: 'lethe_raft_log_size_bytes{instance="a",slot="7"}'
        values: '134217729x40'
      - series: 'lethe_raft_log_count{instance="a",slot="7"}'
        values: '2000x40'
      - series: 'lethe_raft_log_limit_bytes{instance="a"}'
        values: '67108864x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m15s
        exp_samples:
          - {labels: '{alertname="LetheLogTooLarge"}', value: 1}

  - name: a copy holds the log at twice its limit
    interval: 15s
    input_series:
      - series: 'lethe_raft_log_size_bytes{instance="a",slot="7"}'
        values: '134217728x40'
      - series: 'lethe_raft_log_limit_bytes{instance="a"}'
        values: '67108864x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: a busy log has millions of entries within a raised limit
    interval: 15s
    input_series:
      - series: 'lethe_raft_log_size_bytes{instance="a",slot="7"}'
        values: '1073741824x40'
      - series: 'lethe_raft_log_count{instance="a",slot="7"}'
        values: '5000000x40'
      - series: 'lethe_raft_log_limit_bytes{instance="a"}'
        values: '1073741824x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: a replica lags for ten minutes
    interval: 15s
    input_series:
      - series: 'lethe_replica_lag_count{instance="a"}'
        values: '1x80'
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
      - series: 'lethe_replica_lag_count{instance="a"}'
        values: '1x30 0x2 1x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []

  - name: a new replica receives its first copy
    interval: 1m
    input_series:
      - series: 'lethe_replica_lag_count{instance="a"}'
        values: '0x20'
      - series: 'lethe_replica_lag_entries{instance="a",slot="7",replica="4"}'
        values: '5000000x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []

  - name: retention keeps a slot at delete_log.max_records, and requested deletes add to that
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '1000000+100x130'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by=""}'
        values: '0x130'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h
        exp_samples: []

  - name: many records are overdue for an hour, for changing reasons, and are then removed
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '100001x80'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by="replica_behind"}'
        values: '1+60x29 stale'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by="running"}'
        values: '_x30 1801+60x39 stale'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by=""}'
        values: '_x70 0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue"}', value: 1}
          - {labels: '{alertname="LetheTooManyDeleteRecords"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 72m
        exp_samples: []

  - name: few records are overdue
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '100000x70'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by="replica_behind"}'
        values: '1+60x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 69m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue"}', value: 1}

  - name: there are many records, and other work is overdue
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '1000000x70'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by=""}'
        values: '0x70'
      - series: 'lethe_background_overdue_seconds{instance="a",work="purge",blocked_by="disk"}'
        values: '1+60x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 69m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue"}', value: 1}

  - name: many records wait for a node that is down
    interval: 1m
    input_series:
      - series: 'lethe_message_delete_records_count{job="lethe",instance="a",slot="7"}'
        values: '1000000x70'
      - series: 'lethe_background_overdue_seconds{job="lethe",instance="a",work="delete_log",blocked_by="replica_behind"}'
        values: '1+60x70'
      - series: 'up{job="lethe",instance="a"}'
        values: '1x70'
      - series: 'up{job="lethe",instance="b"}'
        values: '1x70'
      - series: 'up{job="lethe",instance="c"}'
        values: '0x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 69m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue"}', value: 1}
          - {labels: '{alertname="LetheNodeDown"}', value: 1}

  - name: texts of the three alerts
    interval: 1m
    input_series:
      - series: 'lethe_raft_log_size_bytes{instance="a",slot="7"}'
        values: '209715200x70'
      - series: 'lethe_raft_log_limit_bytes{instance="a"}'
        values: '67108864x70'
      - series: 'lethe_replica_lag_count{instance="a"}'
        values: '2x70'
      - series: 'lethe_message_delete_records_count{instance="a",slot="7"}'
        values: '150000x70'
      - series: 'lethe_background_overdue_seconds{instance="a",work="delete_log",blocked_by="replica_behind"}'
        values: '1+60x70'
    alert_rule_test:
      - eval_time: 65m
        alertname: LetheLogTooLarge
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, slot: "7"}
            exp_annotations:
              summary: "The Raft log of slot 7 on a has 200MiB"
              description: "That is over twice cluster.raft_log_retention.max_bytes. A replica receives a copy of the slot, or compaction is blocked."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethelogtoolarge
      - eval_time: 65m
        alertname: LetheReplicaLagging
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "2 replicas lag behind their leader a"
              description: "For ten minutes, replicas have lacked more than cluster.replica_lag_threshold entries. 'lethectl replica list --lagging' lists them."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicalagging
      - eval_time: 65m
        alertname: LetheTooManyDeleteRecords
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a has 150000 delete records, and cannot remove the old ones"
              description: "Records are older than delete_log.retention_days. 'lethectl status' shows the slot, and what blocks their removal."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethetoomanydeleterecords
