# Seed 9054. An operator weights the larger region at 30%, which overloads the other. The fuzzer
# wrongly reported this as a planning violation.
seed: 9054
for: 2m6s
warm: 15s
world:
  regions:
    - {name: r2, at: aws/ca-central-1, models: [{name: llama, pods: 3, slots: 8, gpu: h100-8b}]}
    - {name: r3, at: azure/switzerlandnorth, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns5, at: r2}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: IN, weight: 90}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0, first: 30s}
load:
  - {fill: 0.5, prompt: {median: 100, sigma: 0}, answer: {median: 400, sigma: 0}}
timeline:
  - {at: 20s, do: weight, region: r2, share: 0.3, for: 1s}
