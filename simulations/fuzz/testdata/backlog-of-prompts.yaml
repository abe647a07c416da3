# The only pod is still reading the backlog of an outage when requests time out. No routing could help.
seed: 9100250
for: 2m6s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/sa-east-1
      models:
        - name: llama
          pods: 1
          slots: 16
          gpu: h100x2-70b
      agents: 1
      drained: false
  directors:
    - name: ns3
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: ER
      weight: 35
  prefixes: 1000
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
  sdk:
    by: dns
    reuse: 0s
    retries: 2
    backoff: 200ms
    connect: 2s
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.425
    shape: constant
    prompt:
      median: 2000
      sigma: 1
    answer:
      median: 50
      sigma: 0.8
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 20s
    do: lose-region
    for: 1s
    region: r1
