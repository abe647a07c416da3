# Seed 60009. A region cut off from gossip keeps its last spillover budget, which accounts for
# requests already spilled when it arrived.
seed: 60009
for: 2m32s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/me-central-1
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
    - name: r2
      at: azure/westus2
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r3
      at: aws/ap-northeast-2
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
    - name: r5
      at: gcp/asia-southeast1
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns2
      at: r5
  ttl: 5s
  network:
    jitter: 30ms
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: LK
      weight: 56
    - at: CM
      weight: 100
    - at: KM
      weight: 38
    - at: BL
      weight: 38
    - at: CZ
      weight: 80
    - at: XK
      weight: 88
    - at: MX
      weight: 95
  prefixes: 4000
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
    reuse: 10s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 1.488
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 400
      sigma: 0.8
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 15s
    do: silence
    for: 32s
    region: r2
want: []
