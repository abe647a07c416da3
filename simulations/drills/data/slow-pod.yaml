about: >-
  One pod runs four times slower than the others, like a throttled or shared GPU. It passes its
  probes and fails no requests, but its queue grows. The gateways find it by comparing the time
  that requests of like size take on each pod.
rival: >-
  Round robin gives the pod a full share, and least-connections reacts late. In an independent
  measurement with two slow pods of sixteen, both had a p99 of 800 ms, against 80 ms for Prequal.
for: 90s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.55}
timeline:
  - {at: 30s, do: slow, region: eu-west, pods: 1, by: 4, for: 40s}
want:
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 40s, to: 70s, ttft_p99: <3s}
  - {from: 30s, recovered_within: <=12s}
