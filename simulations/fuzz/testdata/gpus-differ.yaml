# Seed 4000643. One region's GPU is four times slower, but its slots counted equally. It kept half
# of the clients, and a tenth of them timed out while the other region had capacity.
seed: 4000643
for: 2m45s
warm: 15s
world:
  regions:
    - {name: r4, at: gcp/europe-west4, models: [{name: llama, pods: 1, slots: 8}]}
    - {name: r5, at: azure/southeastasia, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns4, at: r4}]
  ttl: 5s
  network: {jitter: 0s}
  forward: false
clients:
  places: [{at: YE, weight: 72}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0, first: 5m}
load:
  - {fill: 0.5, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
