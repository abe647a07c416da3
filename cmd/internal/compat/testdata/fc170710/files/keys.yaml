# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "s2"
    hash: "615a2175375e1fdcf31e254414bb7da8b496cd87f196cd8726cf1c3be5e19f71"
    previous: {hash: "0101010101010101010101010101010101010101010101010101010101010101", until: "2024-01-01T11:58:47Z"}
    team: "s89"
    models: ["s75"]
    regions: ["s77"]
    geographies: ["europe"]
    rate: 80
    burst: 81
    expires: "2024-01-01T11:58:29Z"
    priority: high
    limits:
      requests_per_minute: 83
      concurrent_streams: 84
      tokens_per_minute: 85
      tokens_per_day: 86
      tokens_per_month: 87
      budget: 0.000000088
