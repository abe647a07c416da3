about: Large bodies overload a region with a thin uplink, and a few coding agents use the same model.
for: 4m
warm: 90s
world:
  regions:
    - name: eu
      at: aws/eu-west-1
      models: [{name: llama, pods: 2, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 1ms}}]
    - name: us
      at: aws/us-west-2
      models: [{name: llama, pods: 4, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 1ms}}]
clients:
  places: [{at: GB}]
  prefixes: 100
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 6, prompt: {median: 60000, sigma: 0.3}, answer: {median: 250, sigma: 0.5}}
  - {rate: 0.3, prompt: {median: 500, sigma: 0.5}, answer: {median: 250, sigma: 0.5}, shared: {prompts: 1000, tokens: 90000, turns: 30}}
timeline:
  - {at: 0s, do: link, region: eu, mbit: 5}
