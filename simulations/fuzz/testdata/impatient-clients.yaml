# Seed 7000176. A single 16-slot region is 90% full, and the client timeout is no longer than one
# response takes. Two of 43 requests fail.
seed: 7000176
for: 2m41s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/us-east-1
      models:
        - name: llama
          pods: 4
          slots: 4
          gpu: h100x2-70b
          balance: ""
      agents: 1
      drained: false
  directors:
    - name: ns3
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
    - at: SV
      weight: 22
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
    first: 10s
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
      median: 100
      sigma: 0
    answer:
      median: 400
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 55s
    do: lose-region
    for: 1s
    region: r1
