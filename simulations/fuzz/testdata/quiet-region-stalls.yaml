# Each agent of a quiet region lost a request to each stalled pod.
seed: 9300535
for: 1m1s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/southindia
      models:
        - name: llama
          pods: 2
          slots: 4
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r2
      at: aws/ap-northeast-3
      models:
        - name: llama
          pods: 3
          slots: 4
          gpu: h100x2-70b
      agents: 2
      drained: false
  directors:
    - name: ns1
      at: r2
    - name: ns2
      at: r1
  ttl: 10s
  network:
    jitter: 10ms
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: UA
      weight: 24
    - at: BJ
      weight: 37
    - at: BF
      weight: 6
    - at: KG
      weight: 80
    - at: SD
      weight: 94
    - at: AI
      weight: 4
  prefixes: 1000
  resolvers:
    - kind: capping
      share: 1
      clients: 50
      ecs: false
      cap: 5s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: redirect
    reuse: 1m0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.238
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
    streams: 0
timeline:
  - at: 15.2s
    do: bad-config
    region: r2
  - at: 16.6s
    do: stall
    for: 43.4s
    region: r2
  - at: 44.5s
    do: late
    for: 7s
    director: ns2
    delay: 50ms
