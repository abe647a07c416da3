about: >-
  Clients hold multi-turn conversations that use thirty different system prompts. Each prompt starts
  with the conversation so far, and a pod skips prefill for prefixes in its cache. Requests with the
  same prefix go to the same pod while it has capacity.
rival: >-
  Least-connections spreads a conversation over all pods, and each repeats the prefill, which raises
  the median time to first token by half. SkyWalker, llm-d and SGLang's router also route by prefix.
for: 4m
warm: 80s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 8, slots: 24, balance: hash}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 8, slots: 24, balance: hash}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 8, slots: 24, balance: hash}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.4, shared: {prompts: 30, tokens: 2000, turns: 5}}
want:
  - {errors: 0, cut_streams: 0, ttft_p50: <250ms, ttft_p99: <1.2s}
