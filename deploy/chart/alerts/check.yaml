# Copied from deploy/alerts by make manifests. Do not edit.
# Prometheus alerts on the results of rhumb check regions, which requests one token from every
# model in every region. deploy/manifests/check.yaml runs it every five minutes.
groups:
  - name: rhumb-check
    rules:
      - alert: RhumbRequestsFail
        # Require two consecutive failures, because one can be caused by a pod replacement.
        expr: max by (region, model) (rhumb_check_ok) == 0
        for: 6m
        labels: {severity: page}
        annotations:
          summary: "Test requests for {{ $labels.model }} are failing in {{ $labels.region }}"
          do: "Run rhumb check regions ZONE to see which step fails: DNS, connection, TLS, API key or model."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbrequestsfail
      - alert: RhumbRequestsSlow
        # A loaded model returns a token in about a second, so 10 s indicates queueing.
        expr: min by (region, model) (rhumb_check_seconds) > 10 and max by (region, model) (rhumb_check_ok) == 1
        for: 6m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.region }} takes more than 10 s for one token of {{ $labels.model }}"
          do: "Check the region's load with rhumb status. Run rhumb check regions ZONE to time each step."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbrequestsslow
      - alert: RhumbUnchecked
        # Three consecutive runs without results.
        expr: time() - max(rhumb_check_timestamp_seconds) > 900
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The region check has reported no results for 15 minutes"
          do: "Run kubectl -n inference get jobs, and check that the job can reach the director's admin API and the Pushgateway."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbunchecked
