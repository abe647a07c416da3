# One client's invalid requests used up the retry budget, and another client got a pod's error.
about: ""
rival: ""
seed: 701024
for: 2m50s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/us-east1
      models:
        - name: llama
          pods: 2
          slots: 16
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
      agents: 1
      drained: false
    - name: r2
      at: azure/swedencentral
      models:
        - name: llama
          pods: 2
          slots: 16
          gpu: h100x2-70b
          balance: ""
          no_metrics: false
          learn_slots: false
      agents: 1
      drained: false
  directors:
    - name: ns2
      at: r2
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0.1
  resume: true
  forward: true
clients:
  places:
    - at: FO
      weight: 73
    - at: GQ
      weight: 88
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
    fill: 0.1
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
  - at: 20s
    do: invalid
    for: 45s
    region: r2
    every: 5s
  - at: 20s
    do: fail
    for: 37s
    region: r2
    share: 0.05
want: []
