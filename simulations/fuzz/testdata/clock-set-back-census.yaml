# Seed 11000243. A director's clock jumps back an hour. Decayed request counts doubled a hundred
# times and overflowed to a negative value.
seed: 11000243
for: 2m21s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/asia-south2
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
          balance: ""
      agents: 1
      drained: false
    - name: r3
      at: ibm/chennai
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100-8b
          balance: ""
      agents: 2
      drained: false
  directors:
    - name: ns1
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
    - at: TK
      weight: 77
    - at: PH
      weight: 52
    - at: EC
      weight: 30
    - at: PT
      weight: 70
    - at: CX
      weight: 65
    - at: JE
      weight: 95
    - at: BG
      weight: 64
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
    fill: 0.2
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
timeline:
  - at: 34.1s
    do: skew
    for: 1s
    director: ns1
    shift: -1h0m0s
