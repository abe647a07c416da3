about: >-
  Only the American region has the large model, and all clients use the zone's own name. Gateways
  elsewhere forward the requests for it. Then most of Europe's requests turn to that model, so DNS
  sends Europe to America directly, while Asia stays. Europe returns when that demand has ended.
rival: >-
  Behind a DNS load balancer, a region that lacks a model refuses its requests. A proxy in front of
  all regions serves them, but adds its hop to every request.
for: 4m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 24}, {name: large, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 2, slots: 24}]}
clients:
  places: [{at: GB, weight: 2}, {at: DE, weight: 2}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]
  sdk: {name: zone}
load:
  - {model: llama, fill: 0.3}
  - {model: large, fill: 0.1}
timeline:
  - {at: 40s, do: surge, near: GB, model: large, by: 15, for: 80s}
want:
  - {errors: 0, cut_streams: 0, ttft_p99: <1.5s}
  # Europe's clients take their other requests with them. Asia's stay.
  - {from: 90s, to: 120s, region: eu-west, served: "<=2%"}
  - {from: 90s, to: 120s, region: ap-northeast, served: ">=10%"}
  - {from: 210s, region: eu-west, served: ">=12%"}
