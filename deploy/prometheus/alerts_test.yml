# promtool test rules alerts_test.yml
# In each case all is well for half an hour and no alert fires; then the fault begins.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="paceline"}', values: 1x30 0x30}
    promql_expr_test:
      - &quiet {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineNodeDown"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'up{job="paceline"}', values: 1x30 0x30}
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineClusterDown"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_leader{instance="n1"}', values: 1x30 0x30}
      - {series: 'paceline_cluster_leader{instance="n2"}', values: 0x61}
      - &up {series: 'up{job="paceline"}', values: 1x61}
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineNoLeader"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_leader_gains_total', values: 0x20 1x9 1+1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineLeaderChangesOften"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_leader_gains_total', values: 0+1x60}
      - {series: 'paceline_cluster_leader_transfers_total', values: 0+1x30 30x29}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineLeaderChangesOften"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_serving', values: 1x30 0x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineNodeNotServing"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_stale_seconds', values: 0x30 0+60x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineNodeStale"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_heartbeat_seconds_bucket{le="0.05"}', values: 0+60x30 1800x30}
      - {series: 'paceline_cluster_heartbeat_seconds_bucket{le="1"}', values: 0+60x61}
      - {series: 'paceline_cluster_heartbeat_seconds_bucket{le="+Inf"}', values: 0+60x61}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineSlowHeartbeats"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_log_store_seconds_bucket{le="0.05"}', values: 0+60x30 1800x30}
      - {series: 'paceline_cluster_log_store_seconds_bucket{le="1"}', values: 0+60x61}
      - {series: 'paceline_cluster_log_store_seconds_bucket{le="+Inf"}', values: 0+60x61}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineSlowDisk"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_disk_handovers_total', values: 0x55 1x5}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineDiskHandover"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_digest_mismatches_total', values: 0x55 1x5}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineStateDiffers"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_cluster_proposals_total{outcome="ok"}', values: 0+60x61}
      - {series: 'paceline_cluster_proposals_total{outcome="no_leader"}', values: 0x30 0+60x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineWritesFail"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_history_failures_total{cause="disk"}', values: 0x30 0+60x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineHistoryFails"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_group_desired{group="web"}', values: 3x61}
      - {series: 'paceline_group_healthy{group="web"}', values: 3x25 2x35}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineGroupLacksInstances"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_group_desired{group="web"}', values: 0x30 1x30}
      - {series: 'paceline_group_healthy{group="web"}', values: 0x61}
      - {series: 'paceline_group_desired{group="seed"}', values: 1x61}
      - {series: 'paceline_group_healthy{group="seed"}', values: 0x61}
      - {series: 'paceline_group_completed{group="seed"}', values: 1x61}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineGroupDown"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_scaling_backoff_groups', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineInstancesCrash"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_scaling_suspect_instances', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineInstancesSuspect"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_agent_flapping_instances', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineInstancesFlap"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_proxy_requests_total{group="web",code="2xx"}', values: 0+600x61}
      - {series: 'paceline_proxy_requests_total{group="web",code="5xx"}', values: 0+6x30 180+60x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineRequestsFail"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_proxy_shed_total{action="idle_closed"}', values: 0+60x60}
      - {series: 'paceline_proxy_shed_total{action="refused"}', values: 0x30 0+60x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineTrafficRefused"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_keyspace_shards{keyspace="carts",state="settled"}', values: 16x61}
      - {series: 'paceline_keyspace_shards{keyspace="carts",state="leaderless"}', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineShardsUnserved"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_keyspace_shards{keyspace="carts",state="short"}', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineShardsLackReplicas"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_status_finding{severity="warning",code="disk_low",name="n1"}', values: 1x61}
      - {series: 'paceline_status_finding{severity="problem",code="crash_loop",name="web",instance="n1"}', values: _x31 1x30}
      - {series: 'paceline_status_finding{severity="problem",code="crash_loop",name="web",instance="n2"}', values: _x31 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineStatusProblem"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_status_finding{severity="problem",code="changes_lost",name="n1"}', values: _x31 1x30}
      - {series: 'paceline_status_finding{severity="warning",code="changes_in_doubt",name="n2"}', values: _x31 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineChangesLost"})', eval_time: 1h, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineChangesInDoubt"})', eval_time: 1h, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineStatusProblem"})', eval_time: 1h, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'paceline_status_finding{severity="warning",code="group_in_maintenance",name="web"}', values: 1x61}
      - {series: 'paceline_status_finding{severity="warning",code="certificate_expiring",name="shop.example.com",instance="n1"}', values: _x31 1x30}
      - {series: 'paceline_status_finding{severity="warning",code="certificate_expiring",name="shop.example.com",instance="n2"}', values: _x31 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineCertificateExpiring"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_status_finding{severity="warning",code="volume_unprotected",name="db"}', values: _x31 1x1600}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineVolumeUnprotected"})', eval_time: 24h, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineVolumeUnprotected"})', eval_time: 26h, exp_samples: [{value: 1}]}
