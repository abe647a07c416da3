about: >-
  An operator sets a region's weight to 50% and later removes the override. This suits partial
  maintenance or a trial of a new version. The region's share halves within one TTL, no request is
  rejected or cut, and no other region is overloaded.
rival: >-
  Weighted records in Route 53 and NS1 are absolute and must be recalculated when load or regions
  change. Rhumb's weights are relative to the current plan.
for: 2m30s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.5}
timeline:
  - {at: 30s, do: weight, region: eu-west, share: 0.5, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, overshoot: <=110%}
  - {from: 60s, to: 90s, region: eu-west, served: <=24%}
  - {from: 120s, region: eu-west, served: ">=27%"}
