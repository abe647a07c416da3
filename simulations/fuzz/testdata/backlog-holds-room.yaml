# Seed 10. A backlog in r3 counted as demand beyond the fleet's capacity. The plan overcommitted r1
# and r2, so r3 got no spillover budget and its queue stayed full while the others were half empty.
seed: 10
for: 2m40s
warm: 15s
world:
  regions:
    - {name: r1, at: azure/uaecentral, agents: 3, models: [{name: llama, pods: 4, slots: 16, gpu: h100-8b}]}
    - {name: r2, at: azure/centralindia, agents: 3, models: [{name: llama, pods: 4, slots: 8, gpu: h100-8b}]}
    - {name: r3, at: azure/westcentralus, models: [{name: llama, pods: 3, slots: 16}]}
  directors: [{name: ns1, at: r1}]
  ttl: 5s
  network: {jitter: 30ms}
clients:
  places: [{at: PS, weight: 71}, {at: AR, weight: 98}, {at: MX, weight: 49}]
  prefixes: 20
  resolvers: [{kind: prefetching, share: 0.2}, {kind: ignoring, share: 0.8}]
  sdk: {by: route, reuse: 0s, first: 5m, fallback: true}
load:
  - {fill: 0.547, prompt: {median: 100, sigma: 0}, answer: {median: 300, sigma: 0}, streams: 0.5}
timeline:
  - {at: 46.3s, do: lie, region: r2, by: 3, for: 8.7s}
