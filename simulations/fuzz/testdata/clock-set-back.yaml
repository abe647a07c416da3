# Seed 9134. A director whose clock jumps back an hour must keep recording probe results.
seed: 9134
for: 2m31s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/us-west1
      models:
        - name: mistral
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns1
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
    - at: VI
      weight: 75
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
  - model: mistral
    rate: 0
    fill: 0.1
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
timeline:
  - at: 40s
    do: skew
    for: 6s
    director: ns1
    shift: 1h0m0s
  - at: 45s
    do: partition
    for: 1s
    region: r1
    to: ns1
