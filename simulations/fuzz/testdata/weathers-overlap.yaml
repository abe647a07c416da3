# Seed 13. When two network impairments overlapped, the last to end restored the other's settings,
# leaving a permanent loss of a third of all packets.
seed: 13
for: 2m42s
warm: 15s
world:
  regions:
    - {name: r1, at: ibm/tokyo, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns5, at: r1}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: TH}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0}
load:
  - {fill: 0.2, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
timeline:
  - {at: 47s, do: weather, region: r1, loss: 0.3, delay: 50ms, for: 8s}
  - {at: 54s, do: weather, loss: 0.3, delay: 50ms, for: 3s}
