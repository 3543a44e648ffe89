# Alert rules for Prometheus. Run the suggested commands on the host that has the cluster's data directory.
#
# Prometheus drops the series of a process that is down, and a rule over missing series never fires.
# The first three rules cover the outages that silence the others.
groups:
  - name: meridian
    rules:
      - alert: MeridianRegionDown
        expr: max by (region) (label_replace(meridian_front_node_ready, "region", "$1", "node", "(.+)/.+")) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The gateway finds no ready node in {{ $labels.region }}."
          description: "`meridian status` shows which nodes are down and how to recover."
      - alert: MeridianFrontDoorDown
        expr: up{job="meridian-front"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The gateway at {{ $labels.instance }} is down."
          description: "Requests through it fail, and MeridianRegionDown cannot fire. Run `meridian status`."
      - alert: MeridianMetricsAbsent
        expr: absent(meridian_raft_role) and absent(meridian_front_node_ready)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus receives no metrics from any Meridian process."
          description: "Run `meridian status`. If the cluster is up, compare the targets with `meridian metrics scrape-config`."
      - alert: MeridianRegionWithoutLeader
        expr: sum by (region) (meridian_raft_role{role="leader"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} has no leader and cannot accept writes."
          description: "`meridian status` shows which nodes are down and how to recover."
      - alert: MeridianProcessDown
        expr: up{job=~"meridian-.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          description: "`meridian status` names the node and shows whether its data is lost."
      - alert: MeridianNodeNotReady
        expr: meridian_node_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is running but not ready to serve requests."
          description: "`meridian logs {{ $labels.node }}` shows the cause."
      # Only the leader exports replication metrics. Aggregating keeps an election from resetting `for`.
      - alert: MeridianRegionCutOff
        expr: max by (region, to) (meridian_replication_link_up) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} cannot reach {{ $labels.to }}."
          description: "`meridian loss {{ $labels.region }}` lists the changes that would be lost with the Region."
      - alert: MeridianReplicationLate
        expr: max by (region, to) (meridian_replication_oldest_pending_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Replication from {{ $labels.region }} to {{ $labels.to }} is more than ten minutes behind."
          description: "`meridian lag` shows the pending replication."
      # The second clause detects a recovery after an outage that is longer than the first one's window.
      - alert: MeridianRegionRecovered
        expr: >-
          max by (region) (delta(meridian_region_life[1h])) > 0
          or max by (region) (meridian_region_life) > max by (region) (max_over_time(meridian_region_life[7d] offset 1h))
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.region }} was recovered and may have lost its latest changes."
          description: "`meridian events` lists the changes that it has."
      - alert: MeridianCallsNotRecorded
        expr: increase(meridian_audit_lost_records_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The audit log of {{ $labels.node }} has gaps."
          description: "The node's disk is full or too slow."
      - alert: MeridianCallsFail
        expr: sum by (region) (rate(meridian_front_calls_total{status=~"5.."}[5m])) / sum by (region) (rate(meridian_front_calls_total[5m])) > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than 5% of the requests to {{ $labels.region }} fail."
          description: "`meridian status` shows the cause."
