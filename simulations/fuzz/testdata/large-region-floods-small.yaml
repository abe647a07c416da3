# Seed 572000742. The largest region of a nearly full fleet sheds all its clients onto two small ones.
seed: 572000742
for: 2m39s
warm: 15s
world:
  regions:
    - name: r3
      at: gcp/europe-west6
      models:
        - name: llama
          pods: 1
          slots: 8
          gpu: h100-8b
          cold_start: 0s
      agents: 1
    - name: r4
      at: aws/ap-southeast-4
      models:
        - name: llama
          pods: 1
          slots: 16
          gpu: h100x2-70b
          cold_start: 0s
      agents: 1
    - name: r5
      at: ibm/osaka
      models:
        - name: llama
          pods: 3
          slots: 8
          gpu: h100-8b
          cold_start: 0s
      agents: 1
  directors:
    - name: ns4
      at: r3
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: false
clients:
  places:
    - at: ZA
      weight: 22
    - at: MW
      weight: 84
  prefixes: 200
  resolvers:
    - kind: public-ecs
      share: 0.2
      clients: 0
      ecs: true
      cap: 0s
      floor: 0s
      prefetch: false
      stale: 0s
    - kind: prefetching
      share: 0.2
      clients: 50
      ecs: false
      cap: 0s
      floor: 0s
      prefetch: true
      stale: 1h0m0s
    - kind: public
      share: 0.6
      clients: 200
      ecs: false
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
    first: 5m0s
    fallback: false
load:
  - model: llama
    rate: 0
    fill: 0.806
    shape: constant
    peak: 1.7
    day: 24h0m0s
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 1200
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
timeline:
  - at: 20s
    do: weight
    for: 1s
    region: r4
    share: 1
  - at: 50.8s
    do: crash
    for: 3s
    region: r5
