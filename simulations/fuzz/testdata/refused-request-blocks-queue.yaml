# A request that two full regions had refused stopped trying, and kept its whole queue from spilling over.
seed: 603000126
for: 3m0s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/asia-northeast2
      models:
        - name: llama
          pods: 4
          slots: 16
          gpu: h100-8b
      agents: 3
    - name: r2
      at: azure/westus
      models:
        - name: llama
          pods: 3
          slots: 4
          gpu: h100-8b
      agents: 1
    - name: r3
      at: azure/eastus2
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
      agents: 2
  directors:
    - name: ns1
      at: r3
    - name: ns2
      at: r3
    - name: ns3
      at: r2
    - name: ns4
      at: r2
  ttl: 10s
  network:
    jitter: 30ms
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: SJ
      weight: 100
    - at: FI
      weight: 91
  prefixes: 20
  resolvers:
    - kind: ignoring
      share: 1
      clients: 50
      floor: 5m0s
  sdk:
    by: dns
    reuse: 1m0s
    retries: 3
    backoff: 200ms
    connect: 2s
    first: 5m0s
load:
  - model: llama
    rate: 0
    fill: 0.466
    shape: constant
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
    streams: 0.5
timeline:
  - at: 50.1s
    do: weather
    for: 9.5s
    region: r1
    loss: 0.05
  - at: 51.2s
    do: hang
    for: 1.8s
    region: r1
    pods: 3
  - at: 53.7s
    do: lose-region
    for: 2.8s
    region: r1
  - at: 54.8s
    do: lose-director
    for: 1.1s
    director: ns4
