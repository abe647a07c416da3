about: >-
  Every pod of one region becomes six times slower, while the others have room. Its clients move to the
  region that sends their first token soonest, and stay there, except for a few trials.
rival: >-
  Latency-based DNS compares network distance only. Spillover by queue length never starts, because the
  slow pods have free slots.
for: 5m
warm: 60s
world:
  regions:
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 256}]}
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 256}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 256}]}
clients:
  places: [{at: US, weight: 40}, {at: GB, weight: 35}, {at: JP, weight: 25}]
load:
  - {rate: 9, prompt: {median: 1500, sigma: 0.7}}
timeline:
  - {at: 90s, do: slow, region: dublin, by: 6}
want:
  - {ttft_p99: <=1600ms, errors: 0}
  - {from: 120s, region: dublin, served: <=2%, turns: 0}
