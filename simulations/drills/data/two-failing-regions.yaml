about: >-
  Every pod of two regions returns status 500 but passes its health checks. Each request goes on until
  the third region serves it, without a retry budget, because those retries succeed.
rival: >-
  One retry in the next region meets the same error, and a retry budget is spent within the first
  second.
for: 90s
warm: 20s
world:
  regions:
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 32}]}
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 32}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 32}]}
clients:
  places: [{at: IE}]
  prefixes: 200
  resolvers: [{kind: ignoring, share: 1, clients: 0}] # keeps every client at dublin
  sdk: {retries: 0}
load:
  - {rate: 8}
timeline:
  - {at: 30s, do: fail, region: dublin, share: 1}
  - {at: 30s, do: fail, region: virginia, share: 1}
want:
  - {errors: 0}
  - {from: 40s, repeated: <=1.2}
