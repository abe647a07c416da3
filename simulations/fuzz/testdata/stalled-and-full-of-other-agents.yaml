# An agent did not check stalled pods that were full of other agents' requests, and used the first slot that came free.
seed: 591000584
for: 3m0s
warm: 15s
world:
  regions:
    - name: r1
      at: aws/ap-south-1
      models:
        - name: llama
          pods: 1
          slots: 16
          gpu: h100-8b
        - name: mistral
          pods: 3
          slots: 4
          gpu: h100-8b
      agents: 3
    - name: r2
      at: gcp/asia-southeast2
      models:
        - name: mistral
          pods: 3
          slots: 16
          gpu: h100-8b
      agents: 1
    - name: r3
      at: gcp/europe-west12
      models:
        - name: llama
          pods: 4
          slots: 8
          gpu: h100x2-70b
        - name: mistral
          pods: 3
          slots: 4
          gpu: h100-8b
      agents: 3
  directors:
    - name: ns1
      at: r2
  ttl: 10s
  network:
    jitter: 10ms
    loss: 0.05
  resume: true
  forward: true
clients:
  places:
    - at: CN
      weight: 29
    - at: CG
      weight: 2
    - at: SA
      weight: 9
    - at: AD
      weight: 51
    - at: EG
      weight: 42
  prefixes: 1000
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
  sdk:
    by: route
    reuse: 1m0s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 5m0s
load:
  - model: llama
    rate: 0
    fill: 0.725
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
  - model: mistral
    rate: 0
    fill: 0.232
    shape: constant
    prompt:
      median: 2000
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
  - at: 16.6s
    do: surge
    for: 10.3s
    near: AD
    by: 2
  - at: 25s
    do: stall
    for: 35s
    region: r1
  - at: 40.8s
    do: upgrade
    director: ns1
    every: 5s
