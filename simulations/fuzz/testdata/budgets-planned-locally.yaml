# Seed 9100195. An agent without directors renews its budgets with every status, which the observer must be told.
about: ""
rival: ""
seed: 9100195
for: 2m45s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/francecentral
      models:
        - name: mistral
          pods: 1
          slots: 8
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
          cold_start: 0s
          withholds: 0
      agents: 1
      drained: false
      geographies: []
    - name: r2
      at: aws/ca-west-1
      models:
        - name: mistral
          pods: 4
          slots: 8
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
          cold_start: 0s
          withholds: 0
      agents: 1
      drained: false
      geographies: []
  directors:
    - name: ns1
      at: r2
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
  providers: []
clients:
  places:
    - at: PL
      weight: 18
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
    geography: ""
    rate: 0
    fill: 0.5
    shape: constant
    trace: ""
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 1200
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 17.1s
    do: lose-director
    for: 3s
    director: ns1
  - at: 20s
    do: stall
    for: 41s
    region: r2
  - at: 20s
    do: hide-region
    for: 34s
    region: r2
  - at: 46.9s
    do: crash
    for: 3s
    region: r2
want: []
