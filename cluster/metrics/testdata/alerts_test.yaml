# Unit tests for `promtool test rules`. Each case lists every alert that fires.
rule_files: [../alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one node is down and another leads
    interval: 1m
    input_series:
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/1",role="leader"}', values: 1 stale }
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/2",role="leader"}', values: 0 1x10 }
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1 0x10 }
      - { series: 'meridian_front_node_ready{node="us-east-1/2"}', values: 1x11 }
      - { series: 'meridian_region_life{region="us-east-1",node="us-east-1/1"}', values: 1x11 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: one node is left and does not lead
    interval: 1m
    input_series:
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/1",role="leader"}', values: 1 0x10 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MeridianRegionWithoutLeader",severity="critical",region="us-east-1"}', value: 1 }

  - name: every node of one Region is down, and no request reaches the gateway
    interval: 1m
    input_series:
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/1",role="leader"}', values: 1 stale }
      - { series: 'meridian_raft_role{region="eu-west-1",node="eu-west-1/1",role="leader"}', values: 1x11 }
      - { series: 'up{job="meridian-nodes",instance="a:4576"}', values: 1 0x10 }
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1 0x10 }
      - { series: 'meridian_front_node_ready{node="eu-west-1/1"}', values: 1x11 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MeridianRegionDown",severity="critical",region="us-east-1"}', value: 1 }
          - { labels: '{alertname="MeridianProcessDown",severity="warning"}', value: 1 }

  - name: the gateway is down
    interval: 1m
    input_series:
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/1",role="leader"}', values: 1x11 }
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1 stale }
      - { series: 'up{job="meridian-front",instance="home:4566"}', values: 1 0x10 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MeridianFrontDoorDown",severity="critical"}', value: 1 }
          - { labels: '{alertname="MeridianProcessDown",severity="warning"}', value: 1 }

  - name: service discovery drops every target
    interval: 1m
    input_series:
      - { series: 'meridian_raft_role{region="us-east-1",node="us-east-1/1",role="leader"}', values: 1 stale }
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1 stale }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MeridianMetricsAbsent",severity="critical"}', value: 1 }

  - name: the leader changes during a partition
    interval: 1m
    input_series:
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1x11 }
      - { series: 'meridian_replication_link_up{region="us-east-1",node="us-east-1/1",to="eu-west-1"}', values: 0x3 stale }
      - { series: 'meridian_replication_link_up{region="us-east-1",node="us-east-1/2",to="eu-west-1"}', values: _x4 0x4 }
      - { series: 'meridian_replication_oldest_pending_seconds{region="us-east-1",node="us-east-1/1",to="eu-west-1"}', values: 700x3 stale }
      - { series: 'meridian_replication_oldest_pending_seconds{region="us-east-1",node="us-east-1/2",to="eu-west-1"}', values: _x4 700x4 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="MeridianRegionCutOff",severity="warning",region="us-east-1"}', value: 1 }
          - { labels: '{alertname="MeridianReplicationLate",severity="warning",region="us-east-1"}', value: 1 }

  - name: a Region is recovered at once
    interval: 1m
    input_series:
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1x11 }
      - { series: 'meridian_region_life{region="us-east-1",node="us-east-1/1"}', values: 1x3 2x7 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MeridianRegionRecovered",severity="info",region="us-east-1"}', value: 1 }

  - name: a Region is recovered after two hours
    interval: 1m
    input_series:
      - { series: 'meridian_front_node_ready{node="us-east-1/1"}', values: 1x130 }
      - { series: 'meridian_region_life{region="us-east-1",node="us-east-1/1"}', values: 1 stale _x120 2x10 }
    promql_expr_test:
      - expr: count by (alertname, severity, region) (ALERTS{alertstate="firing"})
        eval_time: 130m
        exp_samples:
          - { labels: '{alertname="MeridianRegionRecovered",severity="info",region="us-east-1"}', value: 1 }
