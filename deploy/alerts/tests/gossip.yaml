# Tests of the alerts on gossip; run them with make suite NAME=alerts.
# Each check lists every firing alert, so it also fails if an unrelated alert fires.
rule_files: [../*.yaml]
evaluation_interval: 30s
tests:
  - name: old statuses at an agent do not alert
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_gossip_status_age_seconds{job="a", instance="eu1", region="us"}', values: '20x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="a", instance="eu1", le="1.2"}', values: '0+90x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="a", instance="eu1", le="30"}', values: '0+100x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="a", instance="eu1", le="+Inf"}', values: '0+100x40'}
    promql_expr_test:
      - eval_time: 20m
        expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: a silent region alerts although its own agent has a fresh status, unless it is drained
    interval: 1m
    input_series:
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="eu", state="lost"}', values: '0x40'}
      - {series: 'rhumb_gossip_status_age_seconds{job="d", instance="ns1", region="eu"}', values: '0x9 10+60x30'}
      - {series: 'rhumb_gossip_status_age_seconds{job="a", instance="eu1", region="eu"}', values: '0x40'}
      - {series: 'rhumb_director_region_state{job="d", instance="ns1", region="us", state="draining"}', values: '1x40'}
      - {series: 'rhumb_gossip_status_age_seconds{job="d", instance="ns1", region="us"}', values: '10+60x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples: []
      - eval_time: 12m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRegionSilent", severity="page", region="eu"}'}

  - name: statuses reach a director late
    interval: 1m
    input_series:
      - {series: 'rhumb_director_plans_total{job="d", instance="ns1"}', values: '0+60x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="d", instance="ns1", le="1.2"}', values: '0+90x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="d", instance="ns1", le="30"}', values: '0+100x40'}
      - {series: 'rhumb_gossip_status_reached_age_seconds_bucket{job="d", instance="ns1", le="+Inf"}', values: '0+100x40'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbStatusesLate", severity="ticket", instance="ns1"}'}

  - name: views differ, but new members do not count
    interval: 1m
    input_series:
      - {series: 'rhumb_gossip_views{job="d", instance="ns1", result="differs"}', values: '1x40'}
      - {series: 'rhumb_gossip_views{job="d", instance="ns2", result="new"}', values: '1x40'}
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbMembersDisagree", severity="ticket", instance="ns1"}'}

  - name: a member that crashes is missing, and one that leaves or is retired is not
    interval: 1m
    input_series:
      - {series: 'rhumb_gossip_members{job="d", instance="ns1", role="agent", state="alive"}', values: '3x9 2x30'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns1", role="agent", state="left"}', values: '0x40'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns2", role="agent", state="alive"}', values: '3x9 2x30'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns2", role="agent", state="left"}', values: '0x9 1x30'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns2", role="director", state="alive"}', values: '3x9 2x30'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns2", role="director", state="left"}', values: '0x40'}
      - {series: 'rhumb_gossip_members{job="d", instance="ns2", role="director", state="refused"}', values: '0x9 1x30'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbMembersMissing", severity="ticket", instance="ns1", role="agent"}'}

  - name: the first forged record alerts, and so does a later one
    interval: 1m
    input_series:
      - {series: 'rhumb_build_info{job="d", instance="ns1"}', values: '1x40'}
      - {series: 'rhumb_gossip_refused_total{job="d", instance="ns1", reason="forged"}', values: '_x15 1x14 2x10'}
      - {series: 'rhumb_gossip_refused_total{job="d", instance="ns1", reason="replayed"}', values: '0+5x40'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbForgery", severity="page", instance="ns1", reason="forged"}'}
      - eval_time: 28m
        expr: *firing
        exp_samples: []
      - eval_time: 31m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbForgery", severity="page", instance="ns1", reason="forged"}'}

  - name: a queue drops messages
    interval: 1m
    input_series:
      - {series: 'rhumb_gossip_dropped_total{job="d", instance="ns1", queue="inbox"}', values: '0+600x40'}
      - {series: 'rhumb_gossip_dropped_total{job="d", instance="ns1", queue="stream"}', values: '0+6x40'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbGossipDropped", severity="ticket", instance="ns1", queue="inbox"}'}

  - name: routes keep differing, and keys differ only during a deployment
    interval: 1m
    input_series:
      - {series: 'rhumb_director_access_problems{job="d", instance="ns1", problem="routes"}', values: '1x10'}
      - {series: 'rhumb_director_access_problems{job="d", instance="ns1", problem="keys"}', values: '0x3 1x3 0x3'}
    promql_expr_test:
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbAccessDiffers", severity="ticket", problem="routes"}'}
