# Seed 583000082. Scaling counts a pod and its successor as two, so the region ends up a pod short.
seed: 583000082
for: 2m55s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/ap-east-1
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100-8b
          cold_start: 0s
      agents: 1
  directors:
    - name: ns1
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: VA
      weight: 91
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
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 1.205
    shape: constant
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
  - at: 20s
    do: rollout
    region: r1
    every: 5s
  - at: 20s
    do: scale
    for: 1s
    region: r1
    model: llama
    to: "3"
