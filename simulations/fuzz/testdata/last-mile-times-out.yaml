# The last mile's unbounded latency timed out a connection on a network without faults.
seed: 607000924
for: 3m0s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/swedencentral
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
        - name: mistral
          pods: 4
          slots: 16
          gpu: h100-8b
      agents: 1
  directors:
    - name: ns1
      at: r1
    - name: ns2
      at: r1
    - name: ns3
      at: r1
    - name: ns4
      at: r1
  ttl: 10s
  network:
    jitter: 30ms
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: GS
      weight: 80
    - at: MC
      weight: 20
    - at: BA
      weight: 84
  prefixes: 20
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
  sdk:
    by: route
    reuse: 1s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
load:
  - model: llama
    rate: 0
    fill: 0.273
    shape: constant
    prompt:
      median: 2000
      sigma: 1
    answer:
      median: 50
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 0.5
  - model: mistral
    rate: 0
    fill: 0.511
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
  - at: 15s
    do: invalid
    for: 45s
    region: r1
    every: 50ms
  - at: 16.2s
    do: upgrade
    region: r1
    every: 5s
  - at: 23.1s
    do: hang
    for: 32.9s
    region: r1
  - at: 30.2s
    do: weather
    for: 14.1s
    region: r1
    loss: 0.3
    delay: 50ms
