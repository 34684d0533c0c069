# Alert rules for a cluster that is scraped as the job "paceline". Critical: users are hurt, or nothing heals.
# After a change: promtool test rules alerts_test.yml
groups:
  - name: paceline
    rules:
      - alert: PacelineNodeDown
        expr: up{job="paceline"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "`paceline cluster status` says how many more voters may fail."
      - alert: PacelineClusterDown
        expr: absent(up{job="paceline"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node answers Prometheus"
          description: "Run `paceline status`. If it answers, check Prometheus' token and targets."
      - alert: PacelineNoLeader
        expr: sum by (job) (paceline_cluster_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          description: "Nothing is scaled or replaced. Start the missing voters; see `paceline cluster status`."
      - alert: PacelineLeaderChangesOften
        expr: sum by (job) (increase(paceline_cluster_leader_gains_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing"
          description: "Look for a slow disk, network or CPU; `paceline events --type leader` shows when."
      - alert: PacelineNodeNotServing
        expr: paceline_cluster_serving == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stopped applying the log"
          description: "The node's log says why."
      - alert: PacelineNodeStale
        expr: paceline_cluster_stale_seconds > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers from an old state"
          description: "It does not hear from the leader, or cannot keep up with it."
      - alert: PacelineSlowHeartbeats
        expr: histogram_quantile(0.99, rate(paceline_cluster_heartbeat_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Followers answer {{ $labels.instance }} slowly"
          description: "The nodes get too little CPU time, or the network is slow."
      - alert: PacelineSlowDisk
        expr: histogram_quantile(0.99, rate(paceline_cluster_log_store_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "Writes wait for it. Give the data directory a disk of its own."
      - alert: PacelineDiskHandover
        expr: increase(paceline_cluster_disk_handovers_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gave up leading because of its disk"
          description: "Look at that machine's disk."
      - alert: PacelineStateDiffers
        expr: increase(paceline_cluster_digest_mismatches_total[15m]) > 0 or increase(paceline_cluster_heals_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found that the nodes' states differ"
          description: "Read the node's log, and look at the disk of the node that differed."
      - alert: PacelineWritesFail
        expr: sum by (job) (rate(paceline_cluster_proposals_total{outcome!="ok"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes to the cluster keep failing"
          description: "See `paceline status`."
      - alert: PacelineHistoryFails
        expr: rate(paceline_history_failures_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The history on {{ $labels.instance }} keeps failing ({{ $labels.cause }})"
          description: "Forecasts and backtests may lack data. The node's log says more."
      - alert: PacelineGroupLacksInstances
        expr: max by (job, group) (paceline_group_healthy) < max by (job, group) (paceline_group_desired)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} has fewer healthy instances than it should"
          description: "See `paceline status`."
      - alert: PacelineGroupDown
        expr: max by (job, group) (paceline_group_healthy) == 0 and max by (job, group) (paceline_group_desired) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} has no healthy instance"
          description: "See `paceline status`."
      - alert: PacelineInstancesCrash
        expr: max by (job) (max_over_time(paceline_scaling_backoff_groups[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Instances crash soon after their start"
          description: "`paceline status` names the group."
      - alert: PacelineInstancesSuspect
        expr: max by (job) (paceline_scaling_suspect_instances) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node cannot reach its own instances, but other nodes can"
          description: "See `paceline instance list`."
      - alert: PacelineInstancesFlap
        expr: paceline_agent_flapping_instances > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The health of instances on {{ $labels.instance }} keeps changing"
          description: "See `paceline instance list`."
      - alert: PacelineRequestsFail
        expr: sum by (job, group) (rate(paceline_proxy_requests_total{code="5xx"}[5m])) / sum by (job, group) (rate(paceline_proxy_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.group }} fail"
          description: "`paceline top` shows at which instances."
      - alert: PacelineShardsUnserved
        expr: max by (job, keyspace) (paceline_keyspace_shards{state=~"unowned|leaderless"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nobody serves some shards of {{ $labels.keyspace }}"
          description: "See `paceline status`."
      - alert: PacelineShardsLackReplicas
        expr: max by (job, keyspace) (paceline_keyspace_shards{state="short"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shards of {{ $labels.keyspace }} lack replicas"
          description: "Start the missing node, or add one."
