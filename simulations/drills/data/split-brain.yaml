about: >-
  A partition splits the directors and regions into two halves, and both keep serving. Neither half
  may withdraw the other's regions from clients that can still reach them. All directors must agree
  on a plan within five seconds after the partition heals.
rival: >-
  k8gb documents that its secondary fails over prematurely when it loses the edge DNS, and users
  have asked for split-brain tests. Apache Traffic Control merges its monitors' views optimistically
  and withdraws them below a quorum.
for: 2m30s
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
  - {at: 30s, do: partition, director: ns1, to: ns2, for: 60s}
  - {at: 30s, do: partition, director: ns1, to: ns3, for: 60s}
  - {at: 30s, do: partition, director: ns1, to: us-east, for: 60s}
  - {at: 30s, do: partition, director: ns1, to: us-west, for: 60s}
  - {at: 30s, do: partition, director: ns2, to: eu-west, for: 60s}
  - {at: 30s, do: partition, director: ns3, to: eu-west, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 30s, to: 90s, overshoot: <=125%}
  - {from: 100s, overshoot: <=110%, turns: <=1}
