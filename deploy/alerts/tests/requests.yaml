# Tests of the alerts on errors and latency; run them with make suite NAME=alerts.
# Each check lists every firing alert, so it also fails if an unrelated alert fires.
rule_files: [../*.yaml]
evaluation_interval: 30s
tests:
  - name: failures are summed over a region's agents, and the alert resolves
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_agent_info{job="a", instance="eu2", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu2", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="served"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu2", model="m", end="pod-lost"}', values: '0x9 0+20x10 200x20'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="us1", model="m", end="served"}', values: '0+100x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbHighErrorRate", severity="page", region="eu", model="m"}'}
      - eval_time: 26m
        expr: *firing
        exp_samples: []

  - name: requests that find no slot are failures
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="served"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="not-started"}', values: '0+10x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbHighErrorRate", severity="page", region="eu", model="m"}'}

  - name: errors from the gateway itself are failures
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_gateway_requests_total{job="a", instance="eu1", model="m", route="chat", code="200"}', values: '0+100x40'}
      - {series: 'rhumb_gateway_requests_total{job="a", instance="eu1", model="m", route="chat", code="503"}', values: '0+10x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbHighErrorRate", severity="page", region="eu", model="m"}'}

  - name: a few failures and clients' own mistakes do not alert
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="served"}', values: '0+1000x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="pod-lost"}', values: '0+10x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="client-gone"}', values: '0+500x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="_other", end="not-started"}', values: '0+500x40'}
      - {series: 'rhumb_gateway_requests_total{job="a", instance="eu1", model="m", route="chat", code="200"}', values: '0+1000x40'}
      - {series: 'rhumb_gateway_requests_total{job="a", instance="eu1", model="m", route="chat", code="429"}', values: '0+500x40'}
      - {series: 'rhumb_gateway_requests_total{job="a", instance="eu1", model="m", route="ready", code="503"}', values: '0+500x40'}
    promql_expr_test:
      - eval_time: 20m
        expr: *firing
        exp_samples: []

  - name: rare failures in an idle region do not alert
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="served"}', values: '7x40'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="timeout"}', values: '0x9 1 2x30'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="10"}', values: '0+0x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="30"}', values: '0+0x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="+Inf"}', values: '0+0x40'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 30m
        expr: *firing
        exp_samples: []

  - name: only a slow region with enough streams alerts
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_agent_info{job="a", instance="ap1", region="ap"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="ap1", region="ap", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="10"}', values: '0+90x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="30"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="eu1", model="m", le="+Inf"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="us1", model="m", le="10"}', values: '0+99x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="us1", model="m", le="30"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="us1", model="m", le="+Inf"}', values: '0+100x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="ap1", model="m", le="10"}', values: '0+0x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="ap1", model="m", le="30"}', values: '0+2x40'}
      - {series: 'rhumb_proxy_stream_ttft_seconds_bucket{job="a", instance="ap1", model="m", le="+Inf"}', values: '0+2x40'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbHighTTFT", severity="ticket", region="eu", model="m"}'}

  - name: one provider refuses its credential, one is busy, and one gets bad requests
    interval: 1m
    input_series:
      - {series: 'rhumb_provider_requests_total{provider="dead", code="401"}', values: '0+1x10'}
      - {series: 'rhumb_provider_requests_total{provider="busy", code="429"}', values: '0+9x10'}
      - {series: 'rhumb_provider_requests_total{provider="busy", code="200"}', values: '0+1x10'}
      - {series: 'rhumb_provider_requests_total{provider="strict", code="400"}', values: '0+9x10'}
    promql_expr_test:
      - eval_time: 8m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbProviderFailing", severity="ticket", provider="dead"}'}

  - name: a team reaches 80% of its budget at two agents, a key stays below, and the month ends
    interval: 1m
    input_series:
      - {series: 'rhumb_budget_used_ratio{instance="a", kind="team", name="research", limit="budget"}', values: '0.79x4 0.8x4 0x4'}
      - {series: 'rhumb_budget_used_ratio{instance="b", kind="team", name="research", limit="budget"}', values: '0.79x4 0.8x4 0x4'}
      - {series: 'rhumb_budget_used_ratio{instance="a", kind="key", name="alice", limit="tokens_per_month"}', values: '0.79x14'}
      - {series: 'rhumb_budget_counts_fill_ratio{instance="a"}', values: '0.7x4 0.8x4 0x4'}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing, exp_samples: []}
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbBudgetNearlyUsed", severity="ticket", kind="team", name="research", limit="budget"}'}
          - {value: 1, labels: '{alertname="RhumbBudgetCountsNearlyFull", severity="ticket"}'}
      - {eval_time: 11m, expr: *firing, exp_samples: []}
