about: >-
  Most questions on 32 shared documents come from one region. Its batches are slow long before its pods are full.
for: 270s
warm: 80s
world:
  regions:
    - name: us
      at: aws/us-east-1
      models:
        - name: llama
          pods: 4
          slots: 256
          learn_slots: true
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 1100us}
    - name: eu
      at: aws/eu-west-1
      models:
        - name: llama
          pods: 4
          slots: 256
          learn_slots: true
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 1100us}
    - name: tokyo
      at: aws/ap-northeast-1
      models:
        - name: llama
          pods: 4
          slots: 256
          learn_slots: true
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 1100us}
clients:
  places: [{at: aws/us-east-1, weight: 2}, {at: GB, weight: 17}, {at: JP, weight: 2}]
  prefixes: 84
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 11, prompt: {median: 1800, sigma: 0.45}, answer: {median: 220, sigma: 0.75}, shared: {prompts: 32, tokens: 20000}}
want:
  - {errors: 0}
