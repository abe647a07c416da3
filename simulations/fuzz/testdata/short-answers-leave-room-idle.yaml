# Seed 4000183. All clients cache an answer for a small region. Its spilled requests ended within
# half a second, but their budget stayed unused until the next update, while a fifth of the clients
# timed out.
seed: 4000191
for: 2m15s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/francesouth
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
    - name: r2
      at: azure/canadaeast
      models:
        - name: llama
          pods: 2
          slots: 4
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns2
      at: r2
    - name: ns3
      at: r2
    - name: ns4
      at: r2
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: SK
      weight: 61
  prefixes: 1000
  resolvers:
    - kind: ignoring
      share: 1
      clients: 50
      ecs: false
      at: ""
      cap: 0s
      floor: 5m0s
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
    fill: 0.7
    shape: constant
    trace: ""
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 2000
      sigma: 0
    answer:
      median: 100
      sigma: 0
    streams: 1
