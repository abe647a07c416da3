about: >-
  Both pods of a region share a machine, which dies. Their gateway lives, and most requests are not
  streamed. All run again in another region, and none is taken for a request that kills engines.
rival: >-
  A retry budget of a fixed share of requests is spent by the first few of them, and a single retry may
  go to the other dead pod.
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
  sdk: {retries: 0}
load:
  - {rate: 8, streams: 0.3, answer: {sigma: 0.3}}
timeline:
  - {at: 30s, do: crash, region: dublin}
want:
  - {errors: 0, cut_streams: 0}
