# Seed 1228574. A region that fails one request in twenty was still sent one after 20.3 s.
seed: 1228574
for: 2m42s
warm: 15s
world:
  regions:
    - name: r2
      at: ibm/frankfurt
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r3
      at: azure/francecentral
      models:
        - name: llama
          pods: 3
          slots: 16
          gpu: h100-8b
      agents: 1
    - name: r4
      at: azure/southcentralus
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
      agents: 1
    - name: r5
      at: azure/francesouth
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100-8b
      agents: 1
  directors:
    - name: ns2
      at: r2
    - name: ns3
      at: r2
    - name: ns4
      at: r2
  ttl: 10s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: EG
      weight: 46
  prefixes: 20
  resolvers:
    - kind: capping
      share: 1
      clients: 50
      ecs: false
      at: ""
      cap: 5s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 1s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.4
    shape: constant
    trace: ""
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 600
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 0
timeline:
  - at: 20s
    do: fail
    for: 22s
    region: r5
    share: 0.05
