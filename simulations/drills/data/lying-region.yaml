about: >-
  A misconfigured region reports ten times its real slots. Its queue grows while its utilization
  looks low. Measured time to first token and queue wait contradict the report, and its certificate
  caps the slots it may claim.
rival: >-
  PowerDNS and NS1 accept reported weights and loads unchecked. NS1 keeps answers without metadata
  indefinitely.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.6}
timeline:
  - {at: 30s, do: lie, region: us-east, by: 10, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 45s, overshoot: <=115%, ttft_p99: <5s}
  - {from: 30s, region: us-east, served: <=50%}
