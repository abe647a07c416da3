# Seed 9009. Traffic oscillated at constant load: pending shifts were planned twice, and late
# arrivals counted as deviation from the plan.
seed: 9009
for: 2m0s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/me-west1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r2
      at: azure/southeastasia
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r3
      at: azure/francesouth
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
  directors:
    - name: ns2
      at: r3
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: LS
      weight: 95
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
    first: 30s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.7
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
    streams: 1
timeline: []
