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
      - {series: 'paceline_cluster_leader_transfers_total', values: 0x60}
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
  - interval: 1m
    input_series:
      - {series: 'paceline_turns_total{group="bank",kind="message",result="committed"}', values: 0+100x60}
      - {series: 'paceline_turns_total{group="bank",kind="message",result="failed"}', values: 0+1x30 40+10x29}
      - {series: 'paceline_turns_total{group="bank",kind="request",result="failed"}', values: 0+100x60}
      - {series: 'paceline_turns_total{group="quiet",kind="message",result="failed"}', values: 0+1x60}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineTurnsFail"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_turns_parked{group="bank",kind="alarm"}', values: 0x30 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineTurnsParked"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="request",phase="queue",le="0.5"}', values: 0+100x30 3000x29}
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="request",phase="queue",le="10"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="request",phase="queue",le="+Inf"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="task",phase="queue",le="0.5"}', values: 0x60}
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="task",phase="queue",le="10"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{group="bank",kind="task",phase="queue",le="+Inf"}', values: 0+100x60}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineKeysBusy"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="commit",le="0.25"}', values: 0+100x30 3000x29}
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="commit",le="10"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="commit",le="+Inf"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="program",le="0.25"}', values: 0x60}
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="program",le="10"}', values: 0+100x60}
      - {series: 'paceline_turns_phase_seconds_bucket{instance="n1",phase="program",le="+Inf"}', values: 0+100x60}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineSlowCommits"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_messages_delay_seconds{group="bank"}', values: 30x30 90x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineMessagesLate"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_alarm_delay_seconds{group="bank"}', values: 30x30 90x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineAlarmsLate"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_tasks_delay_seconds{group="bank",kind="task"}', values: 30x30 90x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineTasksLate"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_listeners_closed_total{group="chat",reason="client"}', values: 0+100x60}
      - {series: 'paceline_listeners_closed_total{group="chat",reason="lost"}', values: 0x20 500x39}
      - {series: 'paceline_listeners_closed_total{group="chat",reason="failed"}', values: 0+1x30 40+10x29}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineListenersDropped"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_status_finding{severity="warning",code="memory_low",name="n1"}', values: _x31 1x30}
      - {series: 'paceline_status_finding{severity="warning",code="disk_limit_near",name="n2"}', values: _x31 1x30}
      - {series: 'paceline_status_finding{severity="warning",code="quota_low",name="bank-data"}', values: _x31 1x30}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineStoreNearlyFull"})', eval_time: 1h, exp_samples: [{value: 3}]}
  - interval: 1m
    input_series:
      - {series: 'paceline_erasure_backlog_seconds', values: 84600+60x60}
      - *up
    promql_expr_test:
      - *quiet
      - {expr: 'count(ALERTS{alertstate="firing",alertname="PacelineErasureOverdue"})', eval_time: 1h, exp_samples: [{value: 1}]}
