# Slots that one agent had freed stayed unused by the others until the next scrape, and they refused requests.
seed: 595000211
for: 2m40s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/us-east-1
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100x2-70b
      agents: 3
  directors:
    - name: ns1
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: NC
      weight: 35
    - at: GR
      weight: 36
    - at: BH
      weight: 43
    - at: TL
      weight: 81
    - at: SL
      weight: 55
    - at: SV
      weight: 32
    - at: MU
      weight: 5
    - at: PG
      weight: 42
    - at: SX
      weight: 3
  prefixes: 1000
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
  sdk:
    by: dns
    reuse: 10s
    retries: 1
    backoff: 200ms
    connect: 2s
    first: 30s
load:
  - model: llama
    rate: 0
    fill: 0.5
    shape: constant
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
timeline:
  - at: 15s
    do: preempt
    for: 1s
    region: r1
    grace: 1s
  - at: 17.9s
    do: lose-region
    for: 37s
    region: r1
