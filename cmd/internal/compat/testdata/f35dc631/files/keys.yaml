# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "s2"
    hash: "2334aaa1c5b895712097bdb34e8d15790f67ab39f5f76011da6f862bc163f21d"
    models: ["s37"]
    regions: ["s39"]
    rate: 40
    burst: 41
    expires: "2024-01-01T11:59:12Z"
    priority: high
    limits:
      requests_per_minute: 43
      concurrent_streams: 44
      tokens_per_minute: 45
      tokens_per_day: 46
