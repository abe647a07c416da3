about: >-
  Most coding agents work in one region. Their contexts outgrow its caches, but fit those of the fleet.
for: 30m
warm: 15m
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
          gpu: h100x2-70b
    - name: eu
      at: aws/eu-west-1
      models:
        - name: llama
          pods: 4
          slots: 256
          learn_slots: true
          balance: cache-aware
          gpu: h100x2-70b
    - name: tokyo
      at: aws/ap-northeast-1
      models:
        - name: llama
          pods: 4
          slots: 256
          learn_slots: true
          balance: cache-aware
          gpu: h100x2-70b
clients:
  places: [{at: aws/us-east-1, weight: 2}, {at: GB, weight: 17}, {at: JP, weight: 2}]
  prefixes: 84
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 2, prompt: {median: 1500, sigma: 0.8}, answer: {median: 220, sigma: 0.75}, shared: {prompts: 1, tokens: 12000, turns: 20}}
want:
  - {errors: 0}
