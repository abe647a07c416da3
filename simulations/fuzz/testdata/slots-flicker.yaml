# Seed 572000139. Pods with a backlog of prompts report other slots every second, and the plan follows them.
seed: 572000139
for: 2m0s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/asia-south1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100x2-70b
          cold_start: 0s
      agents: 1
    - name: r2
      at: ibm/london
      models:
        - name: llama
          pods: 1
          slots: 16
          gpu: h100-8b
          cold_start: 0s
      agents: 1
  directors:
    - name: ns3
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: UA
      weight: 100
  prefixes: 1000
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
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
    fill: 0.5
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 2000
      sigma: 1
    answer:
      median: 50
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 15s
    do: scale
    for: 1s
    region: r1
    model: llama
    to: "2"
