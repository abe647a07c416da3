# Seed 572000762. A canary gets an error from a stalled pod, which then gets requests again.
seed: 572000762
for: 2m28s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/malaysiawest
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100-8b
          cold_start: 0s
      agents: 1
    - name: r2
      at: azure/francecentral
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100-8b
          cold_start: 0s
      agents: 1
  directors:
    - name: ns3
      at: r2
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: TO
      weight: 4
  prefixes: 20
  resolvers:
    - kind: ignoring
      share: 1
      clients: 50
      ecs: false
      cap: 0s
      floor: 5m0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 1m0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.2
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 150
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 20s
    do: stall
    for: 21s
    region: r1
  - at: 37.3s
    do: fail
    for: 5s
    region: r1
    share: 0.7
