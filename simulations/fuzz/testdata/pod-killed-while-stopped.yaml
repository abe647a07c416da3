# Seed 50. A simulated pod that was killed while hung never ran again, and held later requests
# forever.
seed: 50
for: 2m36s
warm: 15s
world:
  regions:
    - {name: r1, at: azure/mexicocentral, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
    - {name: r2, at: azure/koreacentral, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns4, at: r1}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: TH}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0, first: 10s}
load:
  - {fill: 0.2, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
timeline:
  - {at: 20s, do: lose-region, region: r1, for: 12s}
  - {at: 50s, do: hang, region: r2, for: 1s}
  - {at: 50s, do: crash, region: r2, for: 1s}
