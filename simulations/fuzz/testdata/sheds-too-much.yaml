# A region with short requests shed most of its clients for a small excess, and then took them back.
about: ""
rival: ""
seed: 700478
for: 2m15s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/us-west-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
        - name: mistral
          pods: 4
          slots: 8
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
      agents: 1
      drained: false
    - name: r3
      at: azure/westcentralus
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
        - name: mistral
          pods: 3
          slots: 16
          gpu: h100-8b
          balance: ""
          no_metrics: false
          learn_slots: false
      agents: 1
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
  forward: false
clients:
  places:
    - at: TC
      weight: 72
    - at: GM
      weight: 52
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
      median: 100
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
  - model: mistral
    rate: 0
    fill: 0.5
    shape: constant
    trace: ""
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 2000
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
