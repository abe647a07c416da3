# Two overlapping upgrades started two simulated agents with one identity.
seed: 9350542
for: 1m
warm: 15s
world:
  regions:
    - name: r1
      at: aws/sa-east-1
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns1
      at: r1
    - name: ns2
      at: r1
    - name: ns3
      at: r1
    - name: ns4
      at: r1
  ttl: 5s
  network:
    jitter: 30ms
    loss: 0.01
  resume: true
  forward: true
clients:
  places:
    - at: AL
      weight: 17
    - at: SO
      weight: 87
    - at: RW
      weight: 51
    - at: AI
      weight: 57
    - at: ER
      weight: 58
    - at: NA
      weight: 50
    - at: AW
      weight: 39
    - at: WS
      weight: 13
    - at: MM
      weight: 31
    - at: BI
      weight: 71
    - at: ID
      weight: 69
    - at: BO
      weight: 42
  prefixes: 20
  resolvers:
    - kind: ignoring
      share: 1
      clients: 50
      ecs: false
      cap: 0s
      floor: 5m0s
      prefetch: false
      stale: 0s
  sdk:
    by: redirect
    reuse: 10s
    retries: 3
    backoff: 200ms
    connect: 2s
    first: 30s
    fallback: true
load:
  - model: llama
    rate: 0
    fill: 0.378
    shape: constant
    prompt:
      median: 2000
      sigma: 1
    answer:
      median: 150
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 20.3s
    do: fail
    for: 39.7s
    region: r1
    share: 0.7
  - at: 25s
    do: upgrade
    region: r1
    every: 9.6s
  - at: 25.7s
    do: upgrade
    region: r1
    every: 9.1s
  - at: 26s
    do: poison-rtt
    for: 32.6s
    region: r1
    by: 3
  - at: 28.6s
    do: late
    for: 11.5s
    director: ns4
    delay: 50ms
  - at: 33.9s
    do: surge
    for: 3.2s
    by: 3
  - at: 34.8s
    do: fail
    for: 2.9s
    region: r1
    model: llama
    pods: 1
    share: 1
  - at: 42.5s
    do: lie
    for: 2.9s
    region: r1
    by: 2
  - at: 47.3s
    do: lose-resolver
    for: 6.1s
