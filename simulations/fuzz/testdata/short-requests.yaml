# Seed 9075. Requests take under a second, so instantaneous load is noise. Each small burst moved
# all clients to the other region for a second.
seed: 9075
for: 2m
warm: 15s
world:
  regions:
    - {name: r1, at: azure/swedencentral, models: [{name: llama, pods: 3, slots: 16, gpu: h100-8b}]}
    - {name: r3, at: azure/brazilsouth, models: [{name: llama, pods: 3, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns1, at: r3}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: CD, weight: 40}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0, first: 5m}
load: [{model: llama, fill: 0.4, prompt: {median: 2000, sigma: 0}, answer: {median: 100, sigma: 0}}]
