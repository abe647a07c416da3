about: >-
  The chart's default shape: two agents in each region and no configured slots. One region is lost, and
  its neighbor fills up to a batch size that the agents have never seen.
rival: >-
  Agents that each see half of a pod's prompts and miss its batch size keep sending requests to full
  pods, which triples the 99th percentile of the time to first token.
for: 6m
warm: 90s
world:
  regions:
    - {name: iowa, at: gcp/us-central1, agents: 2, models: [{name: llama, pods: 6, slots: 96, learn_slots: true}]}
    - {name: belgium, at: gcp/europe-west1, agents: 2, models: [{name: llama, pods: 5, slots: 96, learn_slots: true}]}
    - {name: taiwan, at: gcp/asia-east1, agents: 2, models: [{name: llama, pods: 4, slots: 96, learn_slots: true}]}
clients:
  places: [{at: US, weight: 42}, {at: DE, weight: 20}, {at: GB, weight: 13}, {at: JP, weight: 15}, {at: IN, weight: 10}]
load:
  - {fill: 0.33, prompt: {median: 900, sigma: 1}, answer: {median: 250, sigma: 0.8}}
timeline:
  - {at: 150s, do: lose-region, region: belgium, for: 2m}
want:
  - {ttft_p50: <=360ms, ttft_p99: <=1.6s}
