about: Coding agents keep one region busy. An idle one helps, and then becomes six times slower.
for: 150s
warm: 120s
world:
  regions:
    - name: eu
      at: aws/eu-west-1
      models: [{name: llama, pods: 2, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 1ms}}]
    - name: us
      at: aws/us-west-2
      models: [{name: llama, pods: 8, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 3ms}}]
clients:
  places: [{at: GB}]
  prefixes: 100
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 4, prompt: {median: 500, sigma: 0.5}, answer: {median: 250, sigma: 0.5}, shared: {prompts: 1000, tokens: 90000, turns: 30}}
timeline:
  - {at: 0s, do: link, mbit: 1000}
  - {at: 100s, do: slow, region: us, by: 6}
