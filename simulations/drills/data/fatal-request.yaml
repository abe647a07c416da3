about: >-
  One streamed request kills every engine that runs it: the only pod of its region, and then one of two
  in the next. It is stopped there, so the other pod goes on serving.
rival: >-
  Every retry or resumption hands the request to another engine, until its limit is reached or no pod is
  left.
for: 90s
warm: 20s
world:
  regions:
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 1, slots: 32}]}
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 2, slots: 32}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 32}]}
clients:
  places: [{at: IE}]
  prefixes: 200
  sdk: {retries: 0}
load:
  - {rate: 2}
timeline:
  - {at: 30s, do: fatal, region: dublin}
want:
  # A stream that moves to the same pod as the fatal request is stopped with it.
  - {from: 35s, errors: 0, cut_streams: 0}
  - {from: 40s, region: virginia, served: ">=80%"}
