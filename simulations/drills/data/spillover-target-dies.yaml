about: >-
  A region without pods spills its requests over to a second, which then dies. Most are not streamed.
  All of them run again in a third region, because a lost destination does not spend the retry budget.
rival: >-
  A retry budget of a fixed share of requests allows only a few of them to run again, although a third
  region is idle.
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
  - {rate: 8, streams: 0.3, answer: {sigma: 0.3}}
timeline:
  - {at: 10s, do: scale, region: dublin, to: 0}
  - {at: 45s, do: lose-region, region: virginia}
want:
  - {errors: 0, cut_streams: 0}
  - {from: 35s, to: 40s, region: virginia, served: ">=50%"} # otherwise its loss would show nothing
