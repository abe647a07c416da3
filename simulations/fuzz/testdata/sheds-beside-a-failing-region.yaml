# Shedding planned a region at 150% while a failing one was left out, and shares later swung.
seed: 9100338
for: 3m25s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/asia-southeast1
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
        - name: mistral
          pods: 4
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r2
      at: gcp/asia-southeast2
      models:
        - name: llama
          pods: 3
          slots: 16
          gpu: h100-8b
        - name: mistral
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r4
      at: azure/westus
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100x2-70b
      agents: 1
      drained: false
    - name: r6
      at: aws/eu-south-1
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns1
      at: r1
  ttl: 20s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: false
clients:
  places:
    - at: LU
      weight: 45
    - at: BZ
      weight: 90
    - at: ME
      weight: 61
    - at: GQ
      weight: 99
    - at: TD
      weight: 38
    - at: MR
      weight: 78
    - at: UG
      weight: 18
    - at: TW
      weight: 93
    - at: AG
      weight: 27
  prefixes: 20
  resolvers:
    - kind: isp
      share: 1
      clients: 50
      ecs: false
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 0s
    retries: 2
    backoff: 200ms
    connect: 2s
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.496
    shape: constant
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 800
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
  - model: mistral
    rate: 0
    fill: 0.6
    shape: constant
    prompt:
      median: 2000
      sigma: 0
    answer:
      median: 800
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 20s
    do: fail
    for: 35s
    region: r6
    share: 0.7
