# Tests of the alert summaries that use template functions; run them with make suite NAME=alerts.
rule_files: [../*.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x20'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="served"}', values: '0+75x20'}
      - {series: 'rhumb_proxy_requests_total{job="a", instance="eu1", model="m", end="timeout"}', values: '0+25x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: RhumbHighErrorRate
        exp_alerts:
          - exp_labels: {severity: page, region: eu, model: m}
            exp_annotations:
              summary: 25% of requests for m are failing in eu
              do: Open the region's dashboard to see which outcome or status is increasing.
              runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbhigherrorrate
      - eval_time: 10m
        alertname: RhumbNoPods
        exp_alerts:
          - exp_labels: {severity: ticket, region: eu}
            exp_annotations:
              summary: No pod in eu takes requests for any model
              do: Get /api/v1/pods from an agent's admin port to see each pod's state.
              runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbnopods
