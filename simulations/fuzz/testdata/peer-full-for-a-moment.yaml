# Requests failed on a failing pod because the other region was full for a moment.
seed: 9100076
for: 2m50s
warm: 15s
world:
  regions:
    - name: r1
      at: gcp/europe-west3
      models:
        - name: llama
          pods: 1
          slots: 4
          gpu: h100-8b
      agents: 1
      drained: false
    - name: r2
      at: azure/northeurope
      models:
        - name: llama
          pods: 1
          slots: 16
          gpu: h100-8b
      agents: 1
      drained: false
  directors:
    - name: ns3
      at: r2
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: NG
      weight: 59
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
  - at: 20s
    do: fail
    for: 45s
    region: r1
    share: 0.3
