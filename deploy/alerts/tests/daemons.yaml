# Tests of the alerts on scrapes, reloads and certificates; run them with make suite NAME=alerts.
# Each check lists every firing alert, so it also fails if an unrelated alert fires.
rule_files: [../*.yaml]
evaluation_interval: 30s
tests:
  - name: a region loses every director
    interval: 1m
    input_series:
      - {series: 'rhumb_agent_info{job="a", instance="eu1", region="eu"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="eu1", region="eu", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_gossip_members{job="a", instance="eu1", role="director", state="alive"}', values: '2x9 0x30'}
      - {series: 'rhumb_agent_info{job="a", instance="us1", region="us"}', values: '1x40'}
      - {series: 'rhumb_agent_pods{job="a", instance="us1", region="us", model="m", state="ready"}', values: '1x40'}
      - {series: 'rhumb_gossip_members{job="a", instance="us1", role="director", state="alive"}', values: '2x9 1x30'}
    promql_expr_test:
      - eval_time: 11m
        expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 13m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbNoDirector", severity="page", region="eu"}'}

  - name: a director is cut off
    interval: 1m
    input_series:
      - {series: 'rhumb_director_cut_off{job="d", instance="ns1"}', values: '0x9 1x9'}
    promql_expr_test:
      - eval_time: 11m
        expr: *firing
        exp_samples: []
      - eval_time: 13m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbDirectorCutOff", severity="ticket", job="d", instance="ns1"}'}

  - name: only Rhumb's own targets are reported as down
    interval: 1m
    input_series:
      - {series: 'up{job="d", instance="ns1"}', values: '1x9 0x30'}
      - {series: 'rhumb_build_info{job="d", instance="ns1"}', values: '1x9 stale'}
      - {series: 'up{job="other", instance="x"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbDaemonDown", severity="ticket", job="d", instance="ns1"}'}

  - name: a main loop stalls
    interval: 1m
    input_series:
      - {series: 'rhumb_main_loop_stalled{job="d", instance="ns1"}', values: '0x9 1x10'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbDaemonStalled", severity="page", job="d", instance="ns1"}'}

  - name: only lasting failures of outputs are reported
    interval: 1m
    input_series:
      - {series: 'rhumb_log_lines_dropped_total{job="a", instance="once"}', values: '0x4 900x30'}
      - {series: 'rhumb_log_lines_dropped_total{job="a", instance="eu1"}', values: '0x30'}
      - {series: 'rhumb_usage_writes_failed_total{job="a", instance="eu1"}', values: '0x4 300+300x30'}
    promql_expr_test:
      - eval_time: 9m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbOutputFailing", severity="ticket", job="a", instance="eu1"}'}

  - name: lost usage is reported at once
    interval: 1m
    input_series:
      - {series: 'rhumb_usage_records_dropped_total{job="a", instance="eu1"}', values: '0x4 1x30'}
      - {series: 'rhumb_usage_background_lost_total{job="a", instance="eu2"}', values: '0x35'}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbUsageLost", severity="ticket", job="a", instance="eu1"}'}
      - eval_time: 25m
        expr: *firing
        exp_samples: []

  - name: a reload is refused and later fixed
    interval: 1m
    input_series:
      - {series: 'rhumb_config_last_reload_successful{job="d", instance="ns1"}', values: '1x9 0x9 1x20'}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbReloadRefused", severity="ticket", job="d", instance="ns1"}'}
      - eval_time: 21m
        expr: *firing
        exp_samples: []

  - name: one daemon's certificate orders fail briefly, and another's keep failing
    interval: 1m
    input_series:
      - {series: 'rhumb_acme_failing{job="d", instance="ns1"}', values: '1x9 0x30'}
      - {series: 'rhumb_acme_failing{job="d", instance="ns2"}', values: '1x40'}
    promql_expr_test:
      - eval_time: 35m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbCertificateOrderFailing", severity="ticket", job="d", instance="ns2"}'}

  - name: certificates expire in 15 days, 13 days and 1 day, and one has expired
    interval: 1m
    input_series:
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="ca"}', values: '1296000x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="member"}', values: '1123200x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="admin"}', values: '86400x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="redirect"}', values: '60x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbCertificateExpiring", severity="ticket", job="d", instance="ns1", certificate="member"}'}
          - {value: 1, labels: '{alertname="RhumbCertificateExpiryImminent", severity="page", job="d", instance="ns1", certificate="admin"}'}
          - {value: 1, labels: '{alertname="RhumbCertificateExpiryImminent", severity="page", job="d", instance="ns1", certificate="redirect"}'}

  - name: certificates for a day have 8, 5 and 2 hours left, and one for a year has 15 days
    interval: 1m
    input_series:
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="gateway"}', values: '28800x40'}
      - {series: 'rhumb_certificate_lifetime_seconds{job="d", instance="ns1", certificate="gateway"}', values: '86400x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="redirect"}', values: '18000x40'}
      - {series: 'rhumb_certificate_lifetime_seconds{job="d", instance="ns1", certificate="redirect"}', values: '86400x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="admin"}', values: '7200x40'}
      - {series: 'rhumb_certificate_lifetime_seconds{job="d", instance="ns1", certificate="admin"}', values: '86400x40'}
      - {series: 'rhumb_certificate_expiry_timestamp_seconds{job="d", instance="ns1", certificate="member"}', values: '1296000x40'}
      - {series: 'rhumb_certificate_lifetime_seconds{job="d", instance="ns1", certificate="member"}', values: '31536000x40'}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="RhumbCertificateExpiring", severity="ticket", job="d", instance="ns1", certificate="redirect"}'}
          - {value: 1, labels: '{alertname="RhumbCertificateExpiryImminent", severity="page", job="d", instance="ns1", certificate="admin"}'}
