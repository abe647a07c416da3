# Responses that were not streamed paused a restarted pod's slow start, while its queue refused requests.
seed: 605000758
for: 2m22s
warm: 15s
world:
  regions:
    - name: r1
      at: azure/indonesiacentral
      models:
        - name: llama
          pods: 2
          slots: 8
          gpu: h100x2-70b
      agents: 2
  directors:
    - name: ns2
      at: r1
  ttl: 5s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: LY
      weight: 69
  prefixes: 1000
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
  sdk:
    by: dns
    reuse: 0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
load:
  - model: llama
    rate: 0
    fill: 0.586
    shape: constant
    prompt:
      median: 500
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
  - at: 21.9s
    do: surge
    for: 2s
    near: LY
    by: 3
  - at: 28.2s
    do: lose-region
    for: 8s
    region: r1
