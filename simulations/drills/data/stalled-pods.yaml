about: >-
  Three of four pods stop generating but still pass their health checks. Copies at the fourth pod or
  in another region overtake their streams, and new requests avoid them within ten seconds.
rival: >-
  Health checks stay green, so a retry is as likely to reach another stalled pod as the first attempt
  was.
for: 90s
warm: 20s
world:
  regions:
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 32}]}
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 32}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 32}]}
clients:
  places: [{at: IE}]
  prefixes: 200
  sdk: {retries: 0, first: 1m} # a request without output moves only on proof, after 30 s
load:
  - {rate: 8}
timeline:
  - {at: 30s, do: stall, region: dublin, pods: 3}
want:
  - {errors: 0, cut_streams: 0}
  - {from: 40s, ttft_p99: <3s}
