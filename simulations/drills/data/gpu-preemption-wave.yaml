about: >-
  A cloud provider reclaims spot GPUs. Four of a region's six pods get fifteen seconds' notice, and
  then the same happens in a second region. Short streams finish and longer ones are resumed
  elsewhere. Both regions stay in service at reduced capacity.
rival: >-
  GCP counts dead endpoints as capacity, so surviving pods take the full load until another rule
  fires. Most gateways cut a stream when its pod dies; Dynamo's migration is off by default.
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
  - {at: 30s, do: preempt, region: us-east, pods: 4, grace: 15s, for: 60s}
  - {at: 45s, do: preempt, region: us-west, pods: 4, grace: 15s, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, ttft_p99: <4s}
  # The second wave removes capacity that was absorbing traffic from the first.
  - {from: 65s, overshoot: <=125%}
