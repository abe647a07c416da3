# Two agents took a pod's last slot, and one request waited in the pod until its client gave up.
seed: 607000098
for: 2m45s
warm: 15s
world:
  regions:
    - name: r1
      at: ibm/sydney
      models:
        - name: mistral
          pods: 1
          slots: 8
          gpu: h100-8b
      agents: 1
    - name: r2
      at: aws/us-east-1
      models:
        - name: mistral
          pods: 4
          slots: 16
          gpu: h100-8b
      agents: 1
    - name: r5
      at: aws/ap-southeast-7
      models:
        - name: mistral
          pods: 2
          slots: 8
          gpu: h100x2-70b
      agents: 3
  directors:
    - name: ns1
      at: r2
  ttl: 20s
  network:
    jitter: 0s
    loss: 0
  resume: true
  forward: true
clients:
  places:
    - at: PK
      weight: 23
  prefixes: 20
  resolvers:
    - kind: public-ecs
      share: 1
      clients: 0
      ecs: true
  sdk:
    by: dns
    reuse: 10s
    retries: 0
    backoff: 200ms
    connect: 2s
    first: 10s
load:
  - model: mistral
    rate: 0
    fill: 0.291
    shape: constant
    prompt:
      median: 100
      sigma: 0
    answer:
      median: 800
      sigma: 0
    shared:
      prompts: 0
      tokens: 2000
      turns: 0
    streams: 1
