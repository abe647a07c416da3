# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "s2"
    hash: "e71a77ad09ed3c4b13d837b6193b023d1d55a43af98b57f23ccd070da2566457"
    previous: {hash: "0101010101010101010101010101010101010101010101010101010101010101", until: "2024-01-01T11:58:47Z"}
    disabled: true
    team: "s89"
    models: ["s75"]
    regions: ["s77"]
    geographies: ["europe"]
    rate: 80
    burst: 81
    expires: "2024-01-01T11:58:22Z"
    priority: high
    limits:
      requests_per_minute: 83
      concurrent_streams: 84
      tokens_per_minute: 85
      tokens_per_day: 86
      tokens_per_month: 87
      budget: 0.000000088
    user_from: "body"
    user_limits:
      requests_per_minute: 91
      concurrent_streams: 92
      tokens_per_minute: 93
      tokens_per_day: 94
      tokens_per_month: 95
      budget: 0.000000096
    pruned: true
