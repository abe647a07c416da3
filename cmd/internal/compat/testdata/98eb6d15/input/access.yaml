teams:
  - name: research
    limits: {budget: 500, tokens_per_month: 900M}
prices:
  - {model: llama, input: 0.20, cached: 0.02, output: 0.60}
  - {model: llama, provider: hosted, input: 0.90, output: 1.10}
routes:
  - {name: gpt-4o, model: llama}
keys:
  - id: webui
    team: research
    models: [llama]
    expires: 2099-01-01
    limits: {tokens_per_day: 5M}
    user_from: header:X-User
    user_limits:
      requests_per_minute: 60
      concurrent_streams: 2
      tokens_per_minute: 50000
      tokens_per_day: 1M
      tokens_per_month: 10M
      budget: 5
  - id: imported
    sha256: 63ce274d9e2b4803ec82dde445599f20a004e805aa33b5a80c5df500573e9ad7 # of sk-imported-sample
    user_from: body
  - id: revoked
    sha256: 0292806380255856ed5aa29c5eb1b56eb47830d9995ec34456962c26e66d0dd7 # of sk-revoked-sample
