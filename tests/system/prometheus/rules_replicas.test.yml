# SPDX-License-Identifier: Apache-2.0
# Replicas and deletes. Each time lists exactly the alerts that fire, because `fires` alone would miss a rule
# that fires too early.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 15s
tests:
  - name: catch-ups fail
    interval: 15s
    input_series:
      - series: 'lethe_catchup_failed_total{instance="a"}'
        values: '0x4 0+1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="LetheCatchupFails"}', value: 1}

  - name: a restart interrupts one catch-up
    interval: 15s
    input_series:
      - series: 'lethe_catchup_failed_total{instance="a"}'
        values: '0x10 2x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: []

  - name: repeated full copies
    interval: 1m
    input_series:
      - series: 'lethe_replica_full_sync_total{instance="a"}'
        values: '0+3x60'
      - series: 'lethe_slots{instance="a"}'
        values: '64x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="LetheFullSyncsRepeat"}', value: 1}

  - name: only one slot gets a full copy every second minute
    interval: 1m
    input_series:
      - series: 'lethe_replica_full_sync_total{instance="a"}'
        values: '0+1x30 30+0.5x60'
      - series: 'lethe_slots{instance="a"}'
        values: '64x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="LetheFullSyncsRepeat"}', value: 1}

  - name: a replaced node gets a full copy of each slot
    interval: 1m
    input_series:
      - series: 'lethe_replica_full_sync_total{instance="a"}'
        values: '0x5 0+8x8 64x50'
      - series: 'lethe_slots{instance="a"}'
        values: '64x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []

  - name: no digest has a majority
    interval: 15s
    input_series:
      - series: 'lethe_slots_undecided{instance="a"}'
        values: '0x4 1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="LetheReplicasUndecided"}', value: 1}

  - name: not checked for an hour
    interval: 1m
    input_series:
      - series: 'lethe_replicas_compared{instance="a",result="unchecked"}'
        values: '21x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 62m
        exp_samples:
          - {labels: '{alertname="LetheReplicasUnchecked"}', value: 1}

  - name: not checked while a node restarts
    interval: 1m
    input_series:
      - series: 'lethe_replicas_compared{instance="a",result="unchecked"}'
        values: '21x30 0x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 69m
        exp_samples: []

  - name: a replica has lost acknowledged entries
    interval: 15s
    input_series:
      - series: 'lethe_slots_amnesia{instance="a"}'
        values: '1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m15s
        exp_samples:
          - {labels: '{alertname="LetheReplicaForgot"}', value: 1}

  - name: a delete is pending for more than an hour
    interval: 1m
    input_series:
      - series: 'lethe_deletes_pending_oldest_seconds{instance="a",replica="3"}'
        values: '0+60x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 60m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 63m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 67m
        exp_samples:
          - {labels: '{alertname="LetheDeletesPending"}', value: 1}

  - name: a node is down for half an hour
    interval: 1m
    input_series:
      - series: 'lethe_deletes_pending_oldest_seconds{instance="a",replica="3"}'
        values: '0+60x30 0x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 80m
        exp_samples: []

  - name: a replica differed and was repaired
    interval: 15s
    input_series:
      - series: 'lethe_alarms{instance="a",kind="diverged"}'
        values: '0x4 1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="LetheReplicaDiverged"}', value: 1}
