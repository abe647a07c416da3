about: >-
  One of six pods crashes every seven seconds, just after becoming ready. Its requests are retried
  and its streams resumed on other pods without clients noticing. It must not receive a full share
  of traffic each time it returns.
rival: >-
  Kubernetes gives a newly ready pod its full share at once, and least-connections gives it more
  because it is empty. Most LLM gateways retry only before the first byte. Of those surveyed, Dynamo
  and Infera can resume a stream, neither by default.
for: 90s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.5}
timeline:
  - {at: 25s, do: crash-loop, region: us-east, pods: 1, every: 7s, for: 50s}
want:
  - {from: 25s, errors: 0, cut_streams: 0, repeated: <=105%}
  - {from: 25s, ttft_p99: <3s}
