# Seed 9141. Long-cached answers send all clients to one of six regions. It could spill only a fifth
# of the free capacity of each of four others, regardless of competing demand, so requests failed
# while pods were idle.
seed: 9141
for: 2m45s
warm: 15s
world:
  regions:
    - name: r2
      at: aws/sa-east-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r3
      at: azure/southafricanorth
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r4
      at: azure/eastus2
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r5
      at: aws/ap-south-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r6
      at: aws/eu-south-1
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r7
      at: ibm/madrid
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns1
      at: r7
  ttl: 5s
  network:
    matrix: ""
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: TT
      weight: 48
  prefixes: 1000
  resolvers:
    - kind: ignoring
      share: 1
      clients: 50
      ecs: false
      at: ""
      cap: 0s
      floor: 5m0s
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
    fill: 0.3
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
timeline: []
