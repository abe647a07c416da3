# A small, slow region kept getting its full share, so its backlog lasted for minutes. Spillover is off.
seed: 1228932
for: 2m33s
warm: 15s
world:
  regions:
    - name: r2
      at: aws/eu-west-1
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r3
      at: azure/switzerlandwest
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100x2-70b
      agents: 1
  directors:
    - name: ns2
      at: r2
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: false
clients:
  places:
    - at: MM
      weight: 34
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
    first: 30s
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
  - at: 40s
    do: lose-region
    for: 8s
    region: r3
