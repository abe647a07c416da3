about: >-
  Gossip from every region stops at once, as if the directors' own network had failed, but the
  regions keep serving. A director that sees every region as down must distrust its own view. It
  withdraws at most half of the capacity, a third per minute, and keeps answering.
rival: >-
  According to their source, OpenGSLB returns SERVFAIL and k8gb NXDOMAIN once every region is out,
  so one bad sensor takes the name offline. Route 53, gdnsd and Akamai fail open, but only after the
  last region is marked down.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: us-west, weight: 6}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.45}
timeline:
  - {at: 30s, do: silence, region: eu-west, for: 50s}
  - {at: 30s, do: silence, region: us-east, for: 50s}
  - {at: 30s, do: silence, region: us-west, for: 50s}
  - {at: 30s, do: silence, region: ap-northeast, for: 50s}
want:
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 30s, overshoot: <=120%}
  - {from: 95s, overshoot: <=110%, turns: <=1}
