# SPDX-License-Identifier: Apache-2.0
# Disks, RocksDB and the process. Each time lists exactly the alerts that fire, because `fires` alone would miss
# a rule that fires too early.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 15s
tests:
  - name: one write in twenty takes half a second
    interval: 15s
    input_series:
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.131072"}'
        values: '0+95x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.262144"}'
        values: '0+95x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.524288"}'
        values: '0+100x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="+Inf"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="LetheFsyncSlow"}', value: 1}

  - name: all writes take less than a quarter of a second
    interval: 15s
    input_series:
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.131072"}'
        values: '0+95x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.262144"}'
        values: '0+100x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="+Inf"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples: []

  - name: a tenth of the disk is free
    interval: 15s
    input_series:
      - series: 'lethe_disk_free_bytes{instance="a"}'
        values: '9.9e9x40'
      - series: 'lethe_disk_total_bytes{instance="a"}'
        values: '100e9x40'
      - series: 'lethe_disk_soft_free_bytes{instance="a"}'
        values: '512e6x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m15s
        exp_samples:
          - {labels: '{alertname="LetheDiskNearlyFull"}', value: 1}

  - name: a third of the disk stays free
    interval: 15s
    input_series:
      - series: 'lethe_disk_free_bytes{instance="a"}'
        values: '33e9x40'
      - series: 'lethe_disk_total_bytes{instance="a"}'
        values: '100e9x40'
      - series: 'lethe_disk_soft_free_bytes{instance="a"}'
        values: '512e6x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: the disk will be full within a day
    interval: 1m
    input_series:
      - series: 'lethe_disk_free_bytes{instance="a"}'
        values: '39e9-200e6x100'
      - series: 'lethe_disk_total_bytes{instance="a"}'
        values: '100e9x100'
      - series: 'lethe_disk_soft_free_bytes{instance="a"}'
        values: '512e6x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 55m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="LetheDiskFillsUp"}', value: 1}

  - name: the disk is filling up, but more than half is free
    interval: 1m
    input_series:
      - series: 'lethe_disk_free_bytes{instance="a"}'
        values: '90e9-200e6x100'
      - series: 'lethe_disk_total_bytes{instance="a"}'
        values: '100e9x100'
      - series: 'lethe_disk_soft_free_bytes{instance="a"}'
        values: '512e6x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 95m
        exp_samples: []

  - name: writes are stopped
    interval: 15s
    input_series:
      - series: 'lethe_rocksdb_writes_stopped{instance="a"}'
        values: '0x2 1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="LetheWritesStall"}', value: 1}

  - name: writes are delayed
    interval: 15s
    input_series:
      - series: 'lethe_rocksdb_delayed_write_bytes_per_second{instance="a"}'
        values: '0x2 16777216x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="LetheWritesStall"}', value: 1}

  - name: a snapshot is open for two hours
    interval: 1m
    input_series:
      - series: 'lethe_rocksdb_oldest_snapshot_timestamp_seconds{instance="a"}'
        values: '_x10 600x140'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 100m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 132m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 136m
        exp_samples:
          - {labels: '{alertname="LetheSnapshotOld"}', value: 1}

  - name: snapshots are opened and closed
    interval: 1m
    input_series:
      - series: 'lethe_rocksdb_oldest_snapshot_timestamp_seconds{instance="a"}'
        values: '0+60x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 199m
        exp_samples: []

  - name: nearly all descriptors are used
    interval: 15s
    input_series:
      - series: 'process_open_fds{job="lethe",instance="a"}'
        values: '860x40'
      - series: 'process_max_fds{job="lethe",instance="a"}'
        values: '1000x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m15s
        exp_samples:
          - {labels: '{alertname="LetheFewDescriptorsLeft"}', value: 1}

  - name: half of the descriptors are used
    interval: 15s
    input_series:
      - series: 'process_open_fds{job="lethe",instance="a"}'
        values: '500x40'
      - series: 'process_max_fds{job="lethe",instance="a"}'
        values: '1000x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: a certificate expires in thirteen days, another one in fifteen
    interval: 1m
    input_series:
      - series: 'lethe_certificate_expiry_timestamp_seconds{instance="a",use="http"}'
        values: '1123200x80'
      - series: 'lethe_certificate_expiry_timestamp_seconds{instance="b",use="peers"}'
        values: '1296000x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 61m
        exp_samples:
          - labels: 'ALERTS{alertname="LetheCertificateEnds",alertstate="firing",instance="a",use="http",severity="warning"}'
            value: 1

  - name: one disk of three is full, and appends are accepted
    interval: 15s
    input_series:
      - series: 'lethe_disk_free_bytes{job="lethe",instance="a"}'
        values: '500e6x40'
      - series: 'lethe_disk_total_bytes{job="lethe",instance="a"}'
        values: '100e9x40'
      - series: 'lethe_disk_soft_free_bytes{job="lethe",instance="a"}'
        values: '512e6x40'
      - series: 'lethe_slots_full{job="lethe",instance="a"}'
        values: '22x1 0x40'
      - series: 'lethe_slots_full{job="lethe",instance="b"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="LetheDiskNearlyFull",severity="warning"}', value: 1}

  - name: appends are refused, because the disks are full
    interval: 15s
    input_series:
      - series: 'lethe_disk_free_bytes{job="lethe",instance="a"}'
        values: '500e6x40'
      - series: 'lethe_disk_total_bytes{job="lethe",instance="a"}'
        values: '100e9x40'
      - series: 'lethe_disk_soft_free_bytes{job="lethe",instance="a"}'
        values: '512e6x40'
      - series: 'lethe_slots_full{job="lethe",instance="a"}'
        values: '42x40'
      - series: 'lethe_slots_full{job="lethe",instance="b"}'
        values: '22x40'
      - series: 'lethe_http_requests_total{job="lethe",instance="b",route="send",code="5xx"}'
        values: '0+10x60'
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 45s
        exp_samples: []
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="LetheDiskFull",severity="critical"}', value: 1}

  - name: alarms, each with its own alert; those for the disk have alerts that know more
    interval: 15s
    input_series:
      - series: 'lethe_alarms{job="lethe",instance="a",kind="corrupt"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="b",kind="clock_wrong"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="a",kind="nospace"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="a",kind="slow_disk"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="c",kind="other_cluster"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="c",kind="stale_credentials"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="c",kind="clock_jumped"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="c",kind="clock_unconfirmed"}'
        values: '0x4 1x40'
      - series: 'lethe_alarms{job="lethe",instance="c",kind="node_replaced"}'
        values: '0x4 1x40'
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="LetheClockWrong",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheDataDamaged",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheDeletesLag",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheNodeReplaced",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheOtherCluster",severity="critical"}', value: 1}
          - {labels: '{alertname="LetheStaleCredentials",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheWaitsForClocks",severity="warning"}', value: 1}

  - name: a consumer leaves a delete unconfirmed, and confirms it later
    interval: 30s
    input_series:
      - series: 'lethe_background_overdue_seconds{instance="a",work="consumer",blocked_by="unconfirmed"}'
        values: '1+30x6 stale'
    promql_expr_test:
      - expr: 'count by (alertname, work) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue",work="consumer"}', value: 1}
      - expr: 'count by (alertname, work) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []

  - name: a purge is late on one node from the eleventh minute on, and its cause changes
    interval: 30s
    input_series:
      - series: 'lethe_background_overdue_seconds{instance="a",work="purge",blocked_by=""}'
        values: '0x21 stale'
      - series: 'lethe_background_overdue_seconds{instance="a",work="purge",blocked_by="disk"}'
        values: '_x22 1+30x3 stale'
      - series: 'lethe_background_overdue_seconds{instance="a",work="purge",blocked_by="snapshot"}'
        values: '_x26 121+30x10'
      - series: 'lethe_background_overdue_seconds{instance="b",work="purge",blocked_by=""}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: []
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="LetheWorkOverdue",instance="a"}', value: 1}

  - name: certificates wait for a dead schedule and for old data, but not in a cluster without them
    interval: 1m
    input_series:
      - series: 'lethe_backup_schedule_timestamp_seconds{job="dead",instance="a"}'
        values: '60x70'
      - series: 'lethe_backup_schedule_timestamp_seconds{job="alive",instance="b"}'
        values: '60+60x70'
      - series: 'lethe_backup_schedule_timestamp_seconds{job="none",instance="c"}'
        values: '0x70'
      - series: 'lethe_old_data_remains{job="dead",instance="a"}'
        values: '1x70'
      - series: 'lethe_old_data_remains{job="alive",instance="b"}'
        values: '1x30 0x40'
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="LetheBackupScheduleDead",job="dead"}', value: 1}
          - {labels: '{alertname="LetheOldDataRemains",job="dead"}', value: 1}
    alert_rule_test:
      - eval_time: 20m
        alertname: LetheBackupScheduleDead
        exp_alerts: []
      - eval_time: 31m
        alertname: LetheBackupScheduleDead
        exp_alerts:
          - exp_labels: {job: dead, severity: warning}
            exp_annotations:
              summary: "The schedule has saved no backup for 30m 0s"
              description: "No erasure gets a certificate. Run or repair 'backup save', or else run 'lethectl backup end-schedule'."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethebackupscheduledead
      - eval_time: 55m
        alertname: LetheOldDataRemains
        exp_alerts: []
      - eval_time: 65m
        alertname: LetheOldDataRemains
        exp_alerts:
          - exp_labels: {job: dead, severity: warning}
            exp_annotations:
              summary: "The old data of a restore is not erased yet"
              description: "No erasure gets a certificate. Run 'restore --erase-old'."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheolddataremains

  # The clock of a test begins in 1970. This value is as far from it as 0 is from today.
  - name: there has never been a backup
    interval: 1m
    input_series:
      - series: 'lethe_last_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '-1800000000x70'
      - series: 'lethe_last_full_backup_timestamp_seconds{job="lethe",instance="a"}'
        values: '-1800000000x70'
    alert_rule_test:
      - eval_time: 65m
        alertname: LetheFullBackupOld
        exp_alerts:
          - exp_labels: {job: lethe, severity: warning}
            exp_annotations:
              summary: "The cluster has never had a full backup"
              description: "Every restore depends on a full backup. Until there is a new one, differential backups grow, and old backups keep deleted messages."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefullbackupold
      - eval_time: 55m
        alertname: LetheBackupOld
        exp_alerts: []
      - eval_time: 65m
        alertname: LetheBackupOld
        exp_alerts:
          - exp_labels: {job: lethe, severity: warning}
            exp_annotations:
              summary: "The cluster has never been backed up"
              description: "A restore would lose all later messages, and undo all later deletes."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethebackupold

  - name: after a restore, nodes are missing, and then return with the old data
    interval: 15s
    input_series:
      - series: 'lethe_alarms{job="lethe",instance="a",kind="missing_nodes"}'
        values: '1x40'
      - series: 'lethe_alarms{job="lethe",instance="b",kind="cluster_replaced"}'
        values: '0x20 1x20'
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="LetheNodesMissing",severity="warning"}', value: 1}
          - {labels: '{alertname="LetheOldNodes",severity="critical"}', value: 1}
