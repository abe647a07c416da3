# Seed 4000098. Five resolvers without ECS serve all clients. Each moves a fifth of the load at
# once, which made eight-slot regions oscillate.
seed: 4000098
for: 2m45s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/southamerica-east1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
    - name: r4
      at: gcp/asia-northeast3
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r5
      at: aws/me-central-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r6
      at: gcp/europe-west6
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns2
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
    - at: TF
      weight: 78
  prefixes: 20
  resolvers:
    - kind: public
      share: 1
      clients: 200
      ecs: false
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
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.6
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
