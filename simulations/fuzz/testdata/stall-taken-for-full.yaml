# Once its streams had left, a stalled pod passed for one that is full of unstreamed requests.
seed: 9311475
for: 1m1s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/westus2
      models:
        - name: llama
          pods: 3
          slots: 4
          gpu: h100-8b
        - name: mistral
          pods: 3
          slots: 16
          gpu: h100-8b
      agents: 2
      drained: false
    - name: r2
      at: azure/belgiumcentral
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100-8b
        - name: mistral
          pods: 2
          slots: 8
          gpu: h100x2-70b
      agents: 1
      drained: false
  directors:
    - name: ns1
      at: r2
    - name: ns2
      at: r1
    - name: ns3
      at: r1
    - name: ns4
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: MM
      weight: 15
    - at: CD
      weight: 82
    - at: AT
      weight: 49
    - at: BB
      weight: 50
    - at: CR
      weight: 95
    - at: AD
      weight: 74
    - at: TG
      weight: 48
    - at: JM
      weight: 13
    - at: SB
      weight: 65
    - at: NR
      weight: 21
    - at: ER
      weight: 97
  prefixes: 200
  resolvers:
    - kind: capping
      share: 0.2
      clients: 50
      ecs: false
      cap: 5s
      floor: 0s
      prefetch: false
      stale: 0s
    - kind: public
      share: 0.2
      clients: 200
      ecs: false
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
    - kind: public-ecs
      share: 0.6
      clients: 0
      ecs: true
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 10s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.102
    shape: constant
    prompt:
      median: 500
      sigma: 0
    answer:
      median: 400
      sigma: 0.8
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
  - model: mistral
    rate: 0
    fill: 0.387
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
  - at: 23s
    do: stall
    for: 37s
    region: r2
