# With short requests, the plan followed load spikes that were over before clients could move.
about: ""
rival: ""
seed: 700174
for: 2m0s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/us-east-1
      models:
        - name: llama
          pods: 2
          slots: 4
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
      agents: 1
      drained: false
    - name: r3
      at: gcp/us-south1
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100x2-70b
          balance: ""
          no_metrics: false
          learn_slots: false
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
    - at: GY
      weight: 82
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
      median: 100
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline: []
want: []
