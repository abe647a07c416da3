about: >-
  A region is killed, an operator freezes the plan, and the region comes back. A freeze stops
  load-based traffic shifts but not recovery, so the region must regain its traffic as usual,
  without client errors.
rival: >-
  Freezing a load balancer by stopping the controller that writes Route 53 records or an Ingress
  preserves its last state. A region that was out stays out until an operator restores it.
for: 3m30s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.4}
timeline:
  - {at: 30s, do: lose-region, region: us-east, for: 40s}
  - {at: 45s, do: freeze}
want:
  - {from: 60s, errors: 0, cut_streams: 0, overshoot: <=110%}
  # Models take a minute to load, and then the pods warm up.
  - {from: 170s, region: us-east, served: ">=20%"}
