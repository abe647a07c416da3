# Keys, teams, prices and routes for rhumb apply. This file holds no token.

teams:
- name: "research"
  limits:
    tokens_per_month: 900000000
    budget: 500

prices:
- model: "llama"
  input: 0.2
  cached: 0.02
  output: 0.6
- model: "llama"
  provider: "hosted"
  input: 0.9
  cached: 0.9
  output: 1.1

routes:
- name: "gpt-4o"
  model: "llama"

keys:
- id: "imported"
  sha256: "63ce274d9e2b4803ec82dde445599f20a004e805aa33b5a80c5df500573e9ad7"
  user_from: "body"
- id: "revoked"
  sha256: "0292806380255856ed5aa29c5eb1b56eb47830d9995ec34456962c26e66d0dd7"
- id: "webui"
  team: "research"
  models: ["llama"]
  expires: "2099-01-01T00:00:00Z"
  limits:
    tokens_per_day: 5000000
  user_from: "header:X-User"
  user_limits:
    requests_per_minute: 60
    concurrent_streams: 2
    tokens_per_minute: 50000
    tokens_per_day: 1000000
    tokens_per_month: 10000000
    budget: 5
