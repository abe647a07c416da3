about: >-
  Only the smallest region has a second model, which its neighbors call heavily and everyone else
  rarely. All clients use the zone's own name. Europeans and Americans stay in their own regions,
  whose gateways forward the few requests for that model. When the main model fails in Europe, its
  clients leave.
rival: >-
  A DNS load balancer does not see which models clients ask for. It needs a name for each model, or
  the same models in every region.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 2, slots: 16}, {name: small, pods: 3, slots: 16}]}
clients:
  places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 8}, {at: BR, weight: 1}, {at: JP, weight: 2}]
  sdk: {name: zone}
load:
  - {model: llama, fill: 0.4}
  - {model: small, rate: 1, answer: {median: 20}}
timeline:
  - {at: 0s, do: surge, near: JP, model: small, by: 100}
  - {at: 80s, do: fail, region: eu-west, model: llama, share: 1}
want:
  - {to: 80s, errors: 0, cut_streams: 0, ttft_p99: <1.5s}
  - {to: 80s, region: eu-west, served: ">=18%"}
  - {to: 80s, region: us-east, served: ">=28%"}
  - {from: 90s, errors: 0, ttft_p99: <2s}
