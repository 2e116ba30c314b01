# SPDX-License-Identifier: Apache-2.0
# Nodes, leaders and requests. Each time lists exactly the alerts that fire, because `fires` alone would miss a
# rule that fires too early.
rule_files: [../../../conf/prometheus/lethe.rules.yml]
evaluation_interval: 15s
tests:
  - name: one of three nodes is down for two hours, which is one alert whatever follows from it
    interval: 1m
    input_series:
      - series: 'up{job="lethe",instance="a"}'
        values: '1x140'
      - series: 'up{job="lethe",instance="b"}'
        values: '1x140'
      - series: 'up{job="lethe",instance="c"}'
        values: '1x4 0x135'
      - series: 'up{job="other",instance="d"}'
        values: '0x140'
      - series: 'lethe_slots_without_leader{job="lethe",instance="a"}'
        values: '0x140'
      - series: 'lethe_slots_at_risk{job="lethe",instance="a"}'
        values: '0x4 64x135'
      - series: 'lethe_replica_lag_count{job="lethe",instance="a"}'
        values: '0x4 64x135'
      - series: 'lethe_replicas_compared{job="lethe",instance="a",result="unchecked"}'
        values: '0x4 64x135'
      - series: 'lethe_deletes_pending_oldest_seconds{job="lethe",instance="a",replica="3"}'
        values: '0x4 0+60x135'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="LetheNodeDown"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 130m
        exp_samples:
          - {labels: '{alertname="LetheNodeDown"}', value: 1}

  - name: two of three nodes are down for two minutes, which is reported while they are down
    interval: 15s
    input_series:
      - series: 'up{job="lethe",instance="a"}'
        values: '1x60'
      - series: 'up{job="lethe",instance="b"}'
        values: '1x7 0x7 1x40'
      - series: 'up{job="lethe",instance="c"}'
        values: '1x7 0x7 1x40'
      - series: 'lethe_slots_without_leader{job="lethe",instance="a"}'
        values: '0x7 64x7 0x40'
      - series: 'lethe_http_requests_total{job="lethe",instance="a",route="send",code="2xx"}'
        values: '0+100x7 700x7 700+100x40'
      - series: 'lethe_http_requests_total{job="lethe",instance="a",route="send",code="5xx"}'
        values: '0x7 20+20x7 160x40'
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 3m45s
        exp_samples:
          - {labels: '{alertname="LetheNoLeader",severity="critical"}', value: 1}
          - {labels: '{alertname="LetheRequestsFail",severity="critical"}', value: 1}
          - {labels: '{alertname="LetheNodeDown",severity="warning"}', value: 2}
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 5m30s
        exp_samples: []

  - name: no node replies
    interval: 15s
    input_series:
      - series: 'up{job="lethe",instance="a"}'
        values: '1x4 0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m30s
        exp_samples:
          - {labels: '{alertname="LetheNoLeader"}', value: 1}
          - {labels: '{alertname="LetheNodeDown"}', value: 1}

  - name: a node that is cut off from the others knows no leader
    interval: 15s
    input_series:
      - series: 'lethe_slots_without_leader{job="lethe",instance="a"}'
        values: '64x40'
      - series: 'lethe_slots_without_leader{job="lethe",instance="b"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: []

  - name: a load balancer asks a node that is not ready, such as a new one
    interval: 15s
    input_series:
      - series: 'lethe_http_requests_total{job="lethe",instance="a",route="readyz",code="5xx"}'
        values: '0+10x60'
      - series: 'lethe_http_requests_total{job="lethe",instance="a",route="metrics",code="2xx"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples: []


  - name: a single scrape fails
    interval: 15s
    input_series:
      - series: 'up{job="lethe",instance="a"}'
        values: '1x4 0x1 1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []

  - name: three starts within 15 minutes
    interval: 15s
    input_series:
      - series: 'process_start_time_seconds{job="lethe",instance="a"}'
        values: '100x8 200x8 300x8 400x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="LetheNodeRestarts"}', value: 1}

  - name: a node restarts once for an upgrade
    interval: 15s
    input_series:
      - series: 'process_start_time_seconds{job="lethe",instance="a"}'
        values: '100x20 400x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: []

  - name: a slot has no leader
    interval: 15s
    input_series:
      - series: 'lethe_slots_without_leader{instance="a"}'
        values: '0x2 1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m15s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="LetheNoLeader"}', value: 1}

  - name: a short election
    interval: 15s
    input_series:
      - series: 'lethe_slots_without_leader{instance="a"}'
        values: '0x2 64x2 0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []

  - name: the slot would stop if one more node failed
    interval: 15s
    input_series:
      - series: 'lethe_slots_at_risk{instance="a"}'
        values: '21x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m15s
        exp_samples:
          - {labels: '{alertname="LetheQuorumAtRisk"}', value: 1}

  - name: a node restarts within five minutes
    interval: 15s
    input_series:
      - series: 'lethe_slots_at_risk{instance="a"}'
        values: '21x8 0x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: []

  - name: leaders keep changing
    interval: 15s
    input_series:
      - series: 'lethe_leader_changes_total{instance="a"}'
        values: '0+8x120'
      - series: 'lethe_slots{instance="a"}'
        values: '64x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LetheLeadersUnstable"}', value: 1}

  - name: only one slot changes its leader every ten seconds
    interval: 15s
    input_series:
      - series: 'lethe_leader_changes_total{instance="a"}'
        values: '0+1.5x120'
      - series: 'lethe_slots{instance="a"}'
        values: '64x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LetheLeadersUnstable"}', value: 1}

  - name: a rolling restart moves each leader twice
    interval: 15s
    input_series:
      - series: 'lethe_leader_changes_total{instance="a"}'
        values: '0x10 64x10 128x100'
      - series: 'lethe_slots{instance="a"}'
        values: '64x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples: []

  - name: one request in fifty fails
    interval: 15s
    input_series:
      - series: 'lethe_http_requests_total{instance="a",route="send",code="5xx"}'
        values: '0+2x60'
      - series: 'lethe_http_requests_total{instance="a",route="send",code="2xx"}'
        values: '0+98x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples: []

  - name: errors caused by clients do not count
    interval: 15s
    input_series:
      - series: 'lethe_http_requests_total{instance="a",route="send",code="4xx"}'
        values: '0+50x60'
      - series: 'lethe_http_requests_total{instance="a",route="send",code="2xx"}'
        values: '0+50x60'
      - series: 'lethe_http_requests_total{instance="a",route="send",code="5xx"}'
        values: '0x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples: []

  - name: a degraded node has one alert, which says why
    interval: 15s
    input_series:
      - series: 'lethe_alarms{job="lethe",instance="a",kind="degraded"}'
        values: '1x80'
      - series: 'lethe_degraded_seconds{job="lethe",instance="a",cause="syncs"}'
        values: '0.48x80'
      - series: 'lethe_degraded_seconds{job="lethe",instance="a",cause="pings"}'
        values: '0x80'
      - series: 'lethe_degraded_others_seconds{job="lethe",instance="a"}'
        values: '0.002x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.262144"}'
        values: '0x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="0.524288"}'
        values: '0+100x80'
      - series: 'lethe_fsync_seconds_bucket{instance="a",le="+Inf"}'
        values: '0+100x80'
      - series: 'lethe_slots_at_risk{job="lethe",instance="b"}'
        values: '3x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="LetheNodeDegraded"}', value: 1}
    alert_rule_test:
      - eval_time: 6m
        alertname: LetheNodeDegraded
        exp_alerts:
          - exp_labels: {severity: warning, job: lethe, instance: a, kind: degraded}
            exp_annotations:
              summary: "a is degraded: syncs take 480ms, 2ms on the others"
              description: "Other nodes have taken over its leaderships where they can. 'lethectl status' has the details."
              runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenodedegraded

  - name: replicas take long to move to other zones
    interval: 1m
    input_series:
      - series: 'lethe_alarms{job="lethe",instance="a",kind="zone_at_risk"}'
        values: '1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 55m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="LetheZoneAtRisk"}', value: 1}
