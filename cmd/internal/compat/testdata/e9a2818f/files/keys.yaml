# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "s2"
    hash: "51a5944ec47e9a77286035e83c84833ccbb4a43a60ccbfeda0f0cff94a421147"
    previous: {hash: "0101010101010101010101010101010101010101010101010101010101010101", until: "2024-01-01T11:58:47Z"}
    models: ["s75"]
    regions: ["s77"]
    geographies: ["europe"]
    rate: 80
    burst: 81
    expires: "2024-01-01T11:58:32Z"
    priority: high
    limits:
      requests_per_minute: 83
      concurrent_streams: 84
      tokens_per_minute: 85
      tokens_per_day: 86
