about: >-
  Three regions have even demand from questions on shared texts, coding agents and chats. The test supplies the trace of the questions.
for: 12m
warm: 6m
world:
  regions:
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 256, learn_slots: true, balance: cache-aware, gpu: h100x2-70b}]}
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 256, learn_slots: true, balance: cache-aware, gpu: h100x2-70b}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 256, learn_slots: true, balance: cache-aware, gpu: h100x2-70b}]}
clients:
  places: [{at: aws/us-east-1, weight: 1}, {at: GB, weight: 1}, {at: JP, weight: 1}]
  prefixes: 84
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {name: zone, reuse: 5s, retries: 2}
load:
  - {rate: 3.5, shape: trace, trace: questions.jsonl}
  - {rate: 1, prompt: {median: 1500, sigma: 0.8}, answer: {median: 220, sigma: 0.75}, shared: {prompts: 1, tokens: 12000, turns: 20}}
  - {rate: 4, prompt: {median: 450, sigma: 0.45}, answer: {median: 440, sigma: 0.75}}
