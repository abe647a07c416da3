# Tests of the alerts on the results of rhumb check regions; run them with make suite NAME=alerts.
# Each check lists every firing alert, so it also fails if an unrelated alert fires.
rule_files: [../*.yaml]
evaluation_interval: 30s
tests:
  - name: two consecutive failures alert, and one does not
    interval: 1m
    input_series:
      - {series: 'rhumb_check_ok{job="check", region="eu", model="m"}', values: '1x9 0x30'}
      - {series: 'rhumb_check_ok{job="check", region="us", model="m"}', values: '1x9 0x4 1x25'}
    promql_expr_test:
      - eval_time: 15m
        expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRequestsFail", severity="page", region="eu", model="m"}'}

  - name: a request succeeds slowly
    interval: 1m
    input_series:
      - {series: 'rhumb_check_ok{job="check", region="eu", model="m"}', values: '1x40'}
      - {series: 'rhumb_check_seconds{job="check", region="eu", model="m"}', values: '1x9 20x30'}
    promql_expr_test:
      - eval_time: 15m
        expr: *firing
        exp_samples: []
      - eval_time: 17m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbRequestsSlow", severity="ticket", region="eu", model="m"}'}

  - name: the check stops running
    interval: 1m
    input_series:
      - {series: 'rhumb_check_timestamp_seconds{job="check"}', values: '0+60x10 600x30'}
    promql_expr_test:
      - eval_time: 24m
        expr: *firing
        exp_samples: []
      - eval_time: 28m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbUnchecked", severity="ticket"}'}
