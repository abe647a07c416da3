# Prometheus rules on what rhumb check regions finds, which asks each region for a token of each
# model: deploy/manifests/check.yaml has it run every five minutes.
groups:
  - name: rhumb-check
    rules:
      - alert: RhumbRequestsFail
        # Two in a row: one alone can meet a pod that is just being replaced.
        expr: max by (region, model) (rhumb_check_ok) == 0
        for: 6m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.region }} does not answer requests for {{ $labels.model }}"
          do: "rhumb check regions ZONE says at which step they end: name, connection, TLS, key or model."
      - alert: RhumbRequestsSlow
        # A token of a model that is loaded takes a second; what takes 10 s waits in a queue.
        expr: min by (region, model) (rhumb_check_seconds) > 10 and max by (region, model) (rhumb_check_ok) == 1
        for: 6m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.region }} takes more than 10 s for one token of {{ $labels.model }}"
          do: "Is it full (rhumb status)? rhumb check regions ZONE says how long each step takes."
      - alert: RhumbUnchecked
        # Three runs that left nothing.
        expr: time() - max(rhumb_check_timestamp_seconds) > 900
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Nobody has asked the regions for a quarter of an hour"
          do: "kubectl -n inference get jobs: does it reach the director's admin API and the Pushgateway?"
