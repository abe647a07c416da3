# Seed 9. Requests that arrived shortly after a traffic shift exceeded the newest plan and counted
# as a lasting deviation. The plan moved clients away and then back.
seed: 9
for: 2m
warm: 15s
world:
  regions:
    - {name: r1, at: aws/ca-central-1, models: [{name: llama, pods: 2, slots: 8, gpu: h100-8b}]}
    - {name: r5, at: ibm/madrid, models: [{name: llama, pods: 2, slots: 8}]}
    - {name: r7, at: azure/westeurope, models: [{name: llama, pods: 1, slots: 8}]}
  directors: [{name: ns1, at: r1}]
  ttl: 5s
  network: {jitter: 0s}
clients:
  places: [{at: "NO"}]
  prefixes: 1000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0}
load:
  - {fill: 0.3, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
