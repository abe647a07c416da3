# Seed 60043. Each model runs in one region. Simulated clients wrongly reused one model's connection
# for the other model's name.
seed: 60043
for: 2m15s
warm: 15s
world:
  regions:
    - name: r5
      at: azure/uaecentral
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r6
      at: gcp/europe-west12
      models:
        - name: mistral
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns4
      at: r5
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: false
clients:
  places:
    - at: SI
      weight: 94
  prefixes: 1000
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
    by: route
    reuse: 0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.1
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 100
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
  - model: mistral
    rate: 0
    fill: 0.1
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 100
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline: []
want: []
