# Seed 20092. Clients kept going to a region that was then lost. The plan still subtracted them from
# the other regions and assigned one of those twice its capacity.
seed: 20092
for: 30s
warm: 15s
world:
  regions:
    - {name: r2, at: ibm/sydney, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}, {name: mistral, pods: 2, slots: 16, gpu: h100-8b}]}
    - {name: r3, at: aws/eu-south-2, models: [{name: mistral, pods: 1, slots: 8, gpu: h100x2-70b}]}
    - {name: r4, at: aws/ap-southeast-7, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}, {name: mistral, pods: 1, slots: 4, gpu: h100-8b}]}
  directors: [{name: ns1, at: r3}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: BH, weight: 51}]
  prefixes: 20
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 1m, retries: 0, first: 5m}
load:
  - {model: llama, fill: 0.3, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
  - {model: mistral, fill: 0.1, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
timeline:
  - {at: 20s, do: weather, for: 5s, region: r4, loss: 0.3, delay: 200ms}
