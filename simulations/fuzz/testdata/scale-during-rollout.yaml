# Seed 1227615. Scaling removed a rollout's new pod, and the simulated rollout still stopped the old one.
seed: 1227615
for: 2m27s
warm: 15s
world:
  regions:
    - {name: r1, at: ibm/chennai, models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}]}
  directors: [{name: ns1, at: r1}]
load: [{model: llama, fill: 0.1, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}]
timeline:
  - {at: 20s, do: rollout, region: r1, every: 1.4s}
  - {at: 20s, do: scale, for: 1s, region: r1, to: "1"}
