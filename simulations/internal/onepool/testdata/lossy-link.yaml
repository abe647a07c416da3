about: Coding agents keep one region busy. An idle one helps, and then the link to it begins to lose packets.
for: 200s
warm: 115s
world:
  regions:
    - name: eu
      at: aws/eu-west-1
      models: [{name: llama, pods: 2, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 1ms}}]
    - name: tokyo
      at: aws/ap-northeast-1
      models: [{name: llama, pods: 2, slots: 64, balance: cache-aware, speed: {first: 50ms, prompt: 10us, token: 8ms, crowd: 1ms}}]
clients:
  places: [{at: GB}]
  prefixes: 100
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 4, prompt: {median: 3000, sigma: 0.5}, answer: {median: 220, sigma: 0.5}, shared: {prompts: 1000, tokens: 100000, turns: 30}}
timeline:
  - {at: 0s, do: link, mbit: 100}
  - {at: 100s, do: link, mbit: 100, loss: 2%}
