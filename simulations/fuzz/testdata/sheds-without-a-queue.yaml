# A small region went on shedding after its queue had gone, because the smoothed load lags.
seed: 1227479
for: 2m0s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/qatarcentral
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r2
      at: azure/southafricawest
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
  directors:
    - name: ns4
      at: r1
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: MA
      weight: 19
    - at: CG
      weight: 31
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
    fill: 1.2
    shape: constant
    trace: ""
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
