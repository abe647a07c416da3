# Seed 1228831. Half of the clients ignore the TTL and stay on one small region, whose queue overflows.
seed: 1228831
for: 2m0s
warm: 15s
world:
  regions:
    - name: r3
      at: aws/me-south-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r4
      at: azure/newzealandnorth
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r5
      at: azure/uaenorth
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r6
      at: azure/northeurope
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r7
      at: gcp/australia-southeast1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r8
      at: azure/brazilsouth
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
  directors:
    - name: ns3
      at: r6
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: PM
      weight: 85
  prefixes: 1000
  resolvers:
    - kind: prefetching
      share: 0.2
      clients: 50
      ecs: false
      at: ""
      cap: 0s
      floor: 0s
      prefetch: true
      stale: 1h0m0s
    - kind: public
      share: 0.2
      clients: 200
      ecs: false
      at: ""
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
    - kind: ignoring
      share: 0.5
      clients: 50
      ecs: false
      at: ""
      cap: 0s
      floor: 5m0s
      prefetch: false
      stale: 0s
    - kind: prefetching
      share: 0.1
      clients: 50
      ecs: false
      at: ""
      cap: 0s
      floor: 0s
      prefetch: true
      stale: 1h0m0s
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
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline: []
