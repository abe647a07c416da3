about: >-
  One region's clock jumps an hour ahead and one director's an hour back. Receivers measure the age
  of a status on their own clock and order statuses by epoch and version, so none appears to come
  from the future or expires early.
rival: >-
  Systems that compare a sender's timestamp with their own clock treat a skewed sender as stale or
  as always fresh. Signatures with validity periods, including DNSSEC, fail the same way.
for: 90s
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
  - {at: 30s, do: skew, region: us-east, shift: 1h, for: 40s}
  - {at: 30s, do: skew, director: ns1, shift: -1h, for: 40s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, turns: 0, overshoot: <=110%}
