about: >-
  Most short chats come from one region, whose pods run twelve requests each. They are more than it can serve.
for: 270s
warm: 80s
world:
  regions:
    - name: us
      at: aws/us-east-1
      models:
        - name: llama
          pods: 4
          slots: 12
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 50us}
    - name: eu
      at: aws/eu-west-1
      models:
        - name: llama
          pods: 4
          slots: 12
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 50us}
    - name: tokyo
      at: aws/ap-northeast-1
      models:
        - name: llama
          pods: 4
          slots: 12
          balance: cache-aware
          speed: {first: 100ms, prompt: 62us, token: 14ms, crowd: 50us}
clients:
  places: [{at: aws/us-east-1, weight: 2}, {at: GB, weight: 17}, {at: JP, weight: 2}]
  prefixes: 84
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 11.5, prompt: {median: 450, sigma: 0.45}, answer: {median: 440, sigma: 0.75}}
want:
  - {errors: 0}
