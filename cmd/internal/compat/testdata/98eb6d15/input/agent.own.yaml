log: {level: warn}
agent:
  models:
    - {name: llama, slots: 32, cache_tokens: 400000}
    - {name: embed}
  spillover: full
  linger: null
  limits: {share_by: key}
