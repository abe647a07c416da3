# Seed 210078. The only director is down during both a drain and its removal. The last override must
# win.
seed: 210078
for: 2m6s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/northcentralus
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
      drained: false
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
    - at: SL
      weight: 20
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
    first: 10s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.1
    shape: constant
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
timeline:
  - at: 20s
    do: lose-director
    for: 1s
    director: ns1
  - at: 20s
    do: drain
    for: 1s
    region: r1
want: []
