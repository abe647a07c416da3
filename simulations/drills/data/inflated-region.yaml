about: >-
  A small region reports thirty times its real slots. Its clients have private addresses, so DNS
  divides them by capacity, and their requests cannot spill over. Directors trust a region with only
  twice the capacity that its work has shown, so the false report attracts few clients.
rival: >-
  PowerDNS and NS1 accept reported weights and loads unchecked.
for: 2m
warm: 20s
world:
  forward: false
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 16, slots: 16}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 16, slots: 16}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 24, slots: 2}]}
clients: {unlocated: true, places: [{at: GB, weight: 1}, {at: US, weight: 1}]}
load:
  - {fill: 0.3}
timeline:
  - {at: 30s, do: lie, region: us-west, by: 30, for: 80s}
want:
  - {from: 30s, errors: 0, ttft_p99: <5s}
  - {from: 45s, to: 110s, region: us-west, served: <=25%, overshoot: <=150%}
