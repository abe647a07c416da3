# Tests of the alerts on regions, pods and discovery; run them with make suite NAME=alerts.
# Each check lists every firing alert, so it also fails if an unrelated alert fires.
rule_files: [../*.yaml]
evaluation_interval: 30s
tests:
  - name: directors lose a region, and it recovers
    interval: 1m
    input_series:
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="eu", state="lost"}', values: '0x9 1x19 0x10'}
      - {series: 'rhumb_director_region_state{job="d", instance="ns2", region="eu", state="lost"}', values: '0x9 1x19 0x10'}
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="us", state="lost"}', values: '0x40'}
      - {series: 'rhumb_gossip_status_age_seconds{job="d", instance="ns1", region="eu"}', values: '0x9 10+60x19 0x10'}
    promql_expr_test:
      - eval_time: 9m
        expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionLost", severity="page", region="eu"}'}
      - eval_time: 25m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionLost", severity="page", region="eu"}'}
      - eval_time: 31m
        expr: *firing
        exp_samples: []

  - name: a model fails briefly in one region, and for ten minutes in another
    interval: 30s
    input_series:
      - {series: 'rhumb_director_failing_ratio{job="d", instance="ns1", region="us", model="m"}', values: '0x3 1 0.5 0x40'}
      - {series: 'rhumb_director_failing_ratio{job="d", instance="ns1", region="eu", model="m"}', values: '0x3 1x9 0.9 1x9 0x20'}
    promql_expr_test:
      - eval_time: 3m
        expr: *firing
        exp_samples: []
      - eval_time: 7m30s
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbModelFailing", severity="page", region="eu", model="m"}'}
      - eval_time: 15m
        expr: *firing
        exp_samples: []

  - name: one model stays unproven, and a director has proof for another
    interval: 1m
    input_series:
      - {series: 'rhumb_director_failover_unproven{job="d", instance="ns1", model="new"}', values: '1x400'}
      - {series: 'rhumb_director_failover_unproven{job="d", instance="ns1", model="tested"}', values: '1x400'}
      - {series: 'rhumb_director_failover_unproven{job="d", instance="ns2", model="tested"}', values: '0x400'}
    promql_expr_test:
      - eval_time: 5h
        expr: *firing
        exp_samples: []
      - eval_time: 370m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbFailoverUnproven", severity="ticket", model="new"}'}

  - name: one model lacks failover capacity while pods start, and another for an hour
    interval: 1m
    input_series:
      - {series: 'rhumb_director_failover_shortfall_slots{job="d", instance="ns1", model="growing"}', values: '40x15 0.2x60'}
      - {series: 'rhumb_director_failover_shortfall_slots{job="d", instance="ns1", model="capped"}', values: '12x60 0x15'}
      - {series: 'rhumb_director_failover_shortfall_slots{job="d", instance="ns2", model="capped"}', values: '11x60 0x15'}
    promql_expr_test:
      - eval_time: 29m
        expr: *firing
        exp_samples: []
      - eval_time: 45m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbNoFailoverCapacity", severity="ticket", model="capped"}'}
      - eval_time: 62m
        expr: *firing
        exp_samples: []

  - name: one of two directors loses a region
    interval: 1m
    input_series:
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="eu", state="lost"}', values: '1x40'}
      - {series: 'rhumb_director_region_state{job="d", instance="ns2", region="eu", state="lost"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionDegraded", severity="ticket", region="eu"}'}

  - name: without directors, a region is lost when all of its agents disappear, unless it was drained
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_draining{job="a", instance="eu1", region="eu"}', values: '0x9 stale'}
      - {series: 'rhumb_agent_info{job="a", instance="ap1", region="ap"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_pods{job="a", instance="ap1", region="ap", model="m", state="ready"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_draining{job="a", instance="ap1", region="ap"}', values: '0x5 1x3 stale'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="ready"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_draining{job="a", instance="us1", region="us"}', values: '0x9 stale'}
      - {series: 'rhumb_agent_info{job="a", instance="us2", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us2", region="us", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_agent_draining{job="a", instance="us2", region="us"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionLost", severity="page", region="eu"}'}
      - eval_time: 40m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionLost", severity="page", region="eu"}'}

  - name: a region that directors still reach is not lost when its agents are not scraped
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x9 stale'}
      - {series: 'rhumb_agent_draining{job="a", instance="eu1", region="eu"}', values: '0x9 stale'}
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="eu", state="lost"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 20m
        expr: *firing
        exp_samples: []

  - name: all pods of a model fail on every agent
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '2x9 0x30'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="gone"}', values: '0x9 2x30'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="ready"}', values: '0x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="warming"}', values: '1x40'}
      - {series: 'rhumb_agent_info{job="a", instance="us2", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us2", region="us", model="m", state="ready"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbNoPods", severity="ticket", region="eu", model="m"}'}

  - name: half of a model's pods stay down, while another model's pod starts in time
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '2x9 1x30'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="gone"}', values: '0x9 1x30'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="n", state="ready"}', values: '1x24 2x15'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="n", state="gone"}', values: '0x9 1x14 0x15'}
    promql_expr_test:
      - eval_time: 29m
        expr: *firing
        exp_samples: []
      - eval_time: 31m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbPodsDown", severity="ticket", region="eu", model="m"}'}

  - name: a model at zero pods alerts only while it has demand
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '0x40'}
      - {series: 'rhumb_scale_demand_slots{job="a", instance="eu1", model="m"}', values: '0x9 0.001x9 3x20'}
    promql_expr_test:
      - eval_time: 19m
        expr: *firing
        exp_samples: []
      - eval_time: 26m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbNoPods", severity="ticket", region="eu", model="m"}'}

  - name: an agent without models alerts unless it is drained
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_draining{job="a", instance="eu1", region="eu"}', values: '0x40'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_draining{job="a", instance="us1", region="us"}', values: '1x40'}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbNoPods", severity="ticket", region="eu"}'}

  - name: a discovery source fails
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_discovery_away{job="a", instance="eu1", name="k8s"}', values: '0x9 1x30'}
      - {series: 'rhumb_discovery_away{job="a", instance="eu1", name="dns"}', values: '0 1 1 0x37'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbDiscoveryFailing", severity="ticket", region="eu", name="k8s"}'}
