about: >-
  A region is killed, and an operator who has had enough surprises for a night freezes the plan: load is to
  move nobody until the morning. Then the region comes back. A freeze is no reason to leave it empty while
  the others do its work: it fills up again as it would without, and nobody notices.
rival: >-
  Who freezes a balancer by hand, as by taking the controller away that writes Route 53's records or an
  Ingress, has what it did last stay: a region that was out is out until somebody thinks of it.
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
  # Its models load for a minute, and its pods warm up.
  - {from: 170s, region: us-east, served: ">=20%"}
