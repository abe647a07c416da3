about: >-
  Coding agents hold long conversations whose contexts keep growing. For four minutes the largest region
  gets more of them than its pods' caches can hold.
rival: >-
  Least-connections repeats the prefill at every turn, which doubles the median time to first token.
  Routing by prefix alone makes evicted conversations wait for their old pods.
for: 20m
warm: 8m
world:
  regions:
    - {name: virginia, at: aws/us-east-1, agents: 2, models: [{name: llama, pods: 6, slots: 64, gpu: h100-8b, balance: cache-aware, learn_slots: true}]}
    - {name: oregon, at: aws/us-west-2, agents: 2, models: [{name: llama, pods: 6, slots: 64, gpu: h100-8b, balance: cache-aware, learn_slots: true}]}
    - {name: frankfurt, at: aws/eu-central-1, agents: 2, models: [{name: llama, pods: 6, slots: 64, gpu: h100-8b, balance: cache-aware, learn_slots: true}]}
clients:
  places: [{at: virginia, weight: 50}, {at: oregon, weight: 25}, {at: DE, weight: 25}]
  prefixes: 300
load:
  - {rate: 4, prompt: {median: 1200, sigma: 0.8}, answer: {median: 300, sigma: 0.7}, shared: {prompts: 3, tokens: 15000, turns: 12}}
timeline:
  - {at: 12m, do: surge, near: virginia, by: 2, for: 4m}
want:
  - {errors: 0, cut_streams: 0, ttft_p50: <=120ms, ttft_p99: <=1.2s}
