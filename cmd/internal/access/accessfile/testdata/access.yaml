teams:
  - name: research
    limits:
      requests_per_minute: 6000
      concurrent_streams: 200
      tokens_per_minute: 1000000
      tokens_per_day: 50000000
      tokens_per_month: 900000000
      budget: 1500.5
prices:
  - model: llama
    input: 0.2
    cached: 0.02
    output: 1.125
  - model: llama
    provider: acme
    input: 0.9
    output: 0
routes:
  - name: gpt-4o
    model: llama
  - name: chat
    host: talk
    split:
      - {model: llama, weight: 90}
      - {model: tuned, version: 2, weight: 10}
    split_by: key
    fallback: small
    fallback_wait: 1500ms
    same_model: true
keys:
  - id: batch
    regions: [eu-west]
    priority: low
    disabled: true
  - id: webui
    sha256: 88dc28d0f030c55ed4ab77ed8faf098196cb1c05df778539800c9f1243fe6b4b
    team: research
    models: [chat, llama]
    geographies: [eu]
    providers: [acme]
    rate: 2.5
    burst: 10
    expires: 2040-01-31
    limits: {requests_per_minute: 600, concurrent_streams: 20, tokens_per_minute: 100000, tokens_per_day: 5M, tokens_per_month: 90M, budget: 500}
    user_from: header:X-OpenWebUI-User-Email
    user_limits: {requests_per_minute: 60, concurrent_streams: 2, tokens_per_minute: 10000, tokens_per_day: 500k, tokens_per_month: 9M, budget: 50}

only_models: [llama, mistral]

zone:
  names:
    - {name: "@", policy: near}
    - {name: chat.eu, model: llama, only: [eu-west], geographies: [eu], cnames: [llm.example.com], answers: 2}
  policies:
    - {name: near, kind: geo, to: [{policy: split, places: [DE, 10.2.0.0/16]}, {policy: cheap}]}
    - {name: split, kind: weighted, to: [{region: eu-west, weight: 3}, {policy: spare, weight: 1}]}
    - {name: spare, kind: failover, standby: 0.01, to: [{region: eu-north}, {region: us-east}]}
    - {name: cheap, kind: geoproximity, to: [{region: us-east, bias: -10, price: 15ms}]}
  networks:
    - {cidr: 10.1.0.0/16, country: de}
    - {cidr: 10.2.0.0/16, location: aws/us-east-1}
    - {cidr: "2001:db8::/32", lat: -33.87, lon: 151.21}
