about: A region with a thin uplink loses half of its pods, and large bodies overload the rest. A few coding agents use the same model.
for: 7m
warm: 4m
world:
  regions:
    - name: eu
      at: aws/eu-west-1
      models: [{name: llama, pods: 4, slots: 10, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 16ms}}]
    - name: us
      at: aws/us-west-2
      models: [{name: llama, pods: 4, slots: 10, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 16ms}}]
clients:
  places: [{at: GB}]
  prefixes: 200
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 5.5, prompt: {median: 60000, sigma: 0.3}, answer: {median: 250, sigma: 0.5}}
  - {rate: 0.15, prompt: {median: 500, sigma: 0.5}, answer: {median: 250, sigma: 0.5}, shared: {prompts: 1000, tokens: 90000, turns: 100}}
timeline:
  - {at: 0s, do: link, region: eu, mbit: 2}
  - {at: 3m, do: preempt, region: eu, pods: 2, grace: 15s}
