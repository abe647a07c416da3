# Seed 1227240. A region that is planned at its target sheds half of its new clients whenever chance fills it.
seed: 1227240
for: 3m0s
warm: 15s
world:
  regions:
    - name: r4
      at: gcp/europe-west8
      models:
        - name: llama
          pods: 4
          slots: 16
          gpu: h100-8b
      agents: 1
    - name: r5
      at: azure/australiacentral
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r6
      at: azure/switzerlandwest
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
  directors:
    - name: ns5
      at: r4
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: DM
      weight: 90
  prefixes: 200
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
      at: ""
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.518
    shape: constant
    trace: ""
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 2000
      sigma: 0
    answer:
      median: 800
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline: []
