about: >-
  A region scales from zero pods to six. The first ready pod must get only a sixth of the region's
  eventual traffic. A region's capacity is proportional to its warm pods, and each pod's share ramps
  up during warm-up.
rival: >-
  Cilium's local affinity only checks that a local pod exists, so when scaling from 0 to 30 the
  first ready pod gets all of the cluster's traffic (cilium/cilium#46633). Health checks that need
  one ready pod do the same across regions.
for: 2m30s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 0, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.55}
timeline:
  - {at: 40s, do: scale, region: eu-west, model: llama, to: 6}
want:
  - {from: 20s, errors: 0, cut_streams: 0}
  - {from: 40s, overshoot: <=110%, turns: <=1, ttft_p99: <3s}
  - {from: 120s, region: eu-west, served: ">=20%"}
