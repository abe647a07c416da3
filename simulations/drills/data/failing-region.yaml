about: >-
  After a bad rollout, every pod of one region fails most requests but still passes its health checks.
  The gateway retries in other regions at once, and directors move new clients away within seconds.
rival: >-
  DNS health checks ask a health endpoint, which stays green. The region keeps its clients until an
  operator drains it.
for: 5m
warm: 60s
world:
  regions:
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 64}]}
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 64}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 64}]}
clients:
  places: [{at: US, weight: 40}, {at: GB, weight: 35}, {at: JP, weight: 25}]
  sdk: {retries: 2}
load:
  - {fill: 0.3}
timeline:
  - {at: 90s, do: fail, region: dublin, share: 0.8}
want:
  - {error_share: <=0.1%, repeated: <=1.02}
  - {from: 100s, errors: 0}
  - {from: 100s, region: dublin, served: <=1%}
