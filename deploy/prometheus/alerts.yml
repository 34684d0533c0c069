# Alert rules for a cluster that is scraped as the job "paceline". Critical means that users are affected or the cluster cannot self-heal.
# After a change: promtool test rules alerts_test.yml
groups:
  - name: paceline
    rules:
      - alert: PacelineNodeDown
        expr: up{job="paceline"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable from Prometheus"
          description: "Run `paceline cluster status` to see how many more voter failures the cluster can tolerate."
      - alert: PacelineClusterDown
        expr: absent(up{job="paceline"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot reach any node"
          description: "Run `paceline status`. If that works, check the token and targets in the Prometheus configuration."
      - alert: PacelineNoLeader
        expr: sum by (job) (paceline_cluster_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          description: "Autoscaling and instance replacement have stopped. Start the missing voters; see `paceline cluster status`."
      - alert: PacelineLeaderChangesOften
        # Planned transfers do not count.
        expr: >-
          sum by (job) (increase(paceline_cluster_leader_gains_total[15m]) - increase(paceline_cluster_leader_transfers_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing"
          description: "Check for a slow disk, network or CPU. `paceline events --type leader` lists the changes."
      - alert: PacelineNodeNotServing
        expr: paceline_cluster_serving == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stopped applying the log"
          description: "Check the node's logs for the cause."
      - alert: PacelineNodeStale
        expr: paceline_cluster_stale_seconds > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is serving stale state"
          description: "The node has lost contact with the leader or cannot keep up with it."
      - alert: PacelineSlowHeartbeats
        expr: histogram_quantile(0.99, rate(paceline_cluster_heartbeat_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Heartbeats from {{ $labels.instance }} to its followers are slow"
          description: "The nodes are short of CPU, or the network is slow."
      - alert: PacelineSlowDisk
        expr: histogram_quantile(0.99, rate(paceline_cluster_log_store_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "The disk is delaying writes. Move the data directory to a dedicated disk."
      - alert: PacelineDiskHandover
        expr: increase(paceline_cluster_disk_handovers_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stepped down as leader because of its disk"
          description: "Check the disk on that machine."
      - alert: PacelineStateDiffers
        expr: increase(paceline_cluster_digest_mismatches_total[15m]) > 0 or increase(paceline_cluster_heals_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} detected a state mismatch between nodes"
          description: "Check this node's logs, and the disk of the node that diverged."
      - alert: PacelineWritesFail
        # "rejected" is a client's own mistake, such as a stale revision or a name that does not exist.
        expr: sum by (job) (rate(paceline_cluster_proposals_total{outcome!~"ok|rejected"}[2m])) > 0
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
          summary: "The load history on {{ $labels.instance }} keeps failing ({{ $labels.cause }})"
          description: "Forecasts and backtests may be missing data. Check the node's logs for details."
      - alert: PacelineGroupLacksInstances
        expr: >-
          max by (job, group) (paceline_group_healthy) < max by (job, group) (paceline_group_desired)
          unless max by (job, group) (paceline_group_healthy) + max by (job, group) (paceline_group_completed) >= max by (job, group) (paceline_group_desired)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} has fewer healthy instances than desired"
          description: "See `paceline status`."
      - alert: PacelineGroupDown
        expr: >-
          max by (job, group) (paceline_group_healthy) == 0 and max by (job, group) (paceline_group_desired) > 0
          unless max by (job, group) (paceline_group_completed) >= max by (job, group) (paceline_group_desired)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} has no healthy instances"
          description: "See `paceline status`."
      - alert: PacelineInstancesCrash
        expr: max by (job) (max_over_time(paceline_scaling_backoff_groups[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Instances are crash looping"
          description: "Run `paceline status` to find the affected group."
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
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.group }} are failing"
          description: "Run `paceline top` to find the failing instances."
      - alert: PacelineTrafficRefused
        expr: sum by (job, instance) (rate(paceline_proxy_shed_total{action=~"refused|cut_off"}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is refusing traffic for lack of file descriptors or memory"
          description: "Run `paceline status` to see which service or client has the most."
      - alert: PacelineShardsUnserved
        expr: max by (job, keyspace) (paceline_keyspace_shards{state=~"unowned|leaderless"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Some shards of {{ $labels.keyspace }} are unavailable"
          description: "See `paceline status`."
      - alert: PacelineShardsLackReplicas
        expr: max by (job, keyspace) (paceline_keyspace_shards{state="short"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shards of {{ $labels.keyspace }} are under-replicated"
          description: "Start the missing node, or add a new one."
      - alert: PacelineCertificateExpiring
        expr: max by (job, name) (paceline_status_finding{code="certificate_expiring"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The certificate for {{ or $labels.name "further hosts" }} is in the last quarter of its lifetime'
          description: "Run `paceline certificate list` to see why it was not renewed. Once it expires, PacelineStatusProblem fires."
      - alert: PacelineVolumeUnprotected
        expr: max by (job, name) (paceline_status_finding{code="volume_unprotected"}) > 0
        for: 25h # a new volume may wait for a nightly backup
        labels: {severity: warning}
        annotations:
          summary: "A volume of {{ $labels.name }} is neither backed up nor excluded"
          description: "Run `paceline volume list` for the reason and the age of its last good backup."
      - alert: PacelineChangesLost
        expr: max by (job, name) (paceline_status_finding{code="changes_lost"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.name }} had changes that the cluster lacks; revoked tokens may work again"
          description: "Run `paceline status` as an admin, repeat the changes that it lists, and then run `paceline node acknowledge`."
      - alert: PacelineChangesInDoubt
        expr: max by (job, name) (paceline_status_finding{code="changes_in_doubt"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The cluster lacks the last changes of node {{ $labels.name }}, which may have been acknowledged"
          description: "Run `paceline status` as an admin, check the changes that it lists, and then run `paceline node acknowledge`."
      - alert: PacelineStatusProblem
        expr: max by (job, code, name) (paceline_status_finding{severity="problem",code!="changes_lost"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Status reports {{ $labels.code }} {{ $labels.name }}"
          description: "Run `paceline status` for the details and the remedy."
  - name: paceline-durable-keys
    # Work that keeps failing, and a store that is full, also fire PacelineStatusProblem.
    rules:
      - alert: PacelineTurnsFail
        # PacelineRequestsFail covers requests and openings. The floor leaves out the retries of one message in a quiet group.
        expr: >-
          sum by (job, group, kind) (rate(paceline_turns_total{kind!~"request|open",result="failed"}[5m]))
          / sum by (job, group, kind) (rate(paceline_turns_total[5m])) > 0.05
          and sum by (job, group, kind) (rate(paceline_turns_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.kind }} turns of {{ $labels.group }} are failing"
          description: "Run `paceline durable turns {{ $labels.group }}` for the errors, and `paceline durable list {{ $labels.group }} --failing` for the keys whose work is retried."
      - alert: PacelineTurnsParked
        expr: sum by (job, group, kind) (paceline_turns_parked) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Some {{ $labels.kind }} turns of {{ $labels.group }} have crashed their owners, and are parked"
          description: "Run `paceline durable list {{ $labels.group }} --failing`. They wait until you deploy a new version, or run `paceline durable retry`."
      - alert: PacelineKeysBusy
        expr: histogram_quantile(0.99, sum by (job, group, le) (rate(paceline_turns_phase_seconds_bucket{kind="request",phase="queue"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.group }} wait for their keys"
          description: "Run `paceline durable list {{ $labels.group }} --busiest`."
      - alert: PacelineSlowCommits
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(paceline_turns_phase_seconds_bucket{phase="commit"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Turns at {{ $labels.instance }} wait long for their commits"
          description: "Check the disks of this node and its replicas, and the network between them. `paceline status` names a slow replica."
      - alert: PacelineMessagesLate
        expr: max by (job, group) (paceline_messages_delay_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ $labels.group }} are {{ $value | humanizeDuration }} late"
          description: "Their receivers are busy, or the receiving group's --alarm-concurrency is reached. See `paceline status`."
      - alert: PacelineAlarmsLate
        expr: max by (job, group) (paceline_alarm_delay_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Alarms of {{ $labels.group }} are {{ $value | humanizeDuration }} late"
          description: "Add instances, or raise the group's --alarm-concurrency. See `paceline status`."
      - alert: PacelineTasksLate
        expr: max by (job, group, kind) (paceline_tasks_delay_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} turns of {{ $labels.group }} are {{ $value | humanizeDuration }} late"
          description: "Run `paceline status`, which says whether more slots would help. While the tasks' provider fails, they would not."
      - alert: PacelineListenersDropped
        expr: >-
          sum by (job, group) (rate(paceline_listeners_closed_total{reason=~"failed|gap|lost"}[5m]))
          / sum by (job, group) (rate(paceline_listeners_closed_total[5m])) > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the listeners of {{ $labels.group }} end with a failure"
          description: "Run `paceline logs {{ $labels.group }} --access`, which has the reason of each, and `paceline status`."
      - alert: PacelineStoreNearlyFull
        # Unlike paceline_store_memory_bytes, these findings leave out keys that can be evicted.
        expr: max by (job, code, name) (paceline_status_finding{code=~"memory_low|disk_limit_near|quota_low"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keys are close to a limit of {{ $labels.name }} ({{ $labels.code }})"
          description: "Writes are refused at the limit. Run `paceline status` for the remedy."
      - alert: PacelineErasureOverdue
        expr: paceline_erasure_backlog_seconds > 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not erased deleted values of durable keys for {{ $value | humanizeDuration }}"
          description: "Run `paceline status` for the obstacle, which is often a lack of disk space."
