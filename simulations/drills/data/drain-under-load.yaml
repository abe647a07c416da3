about: >-
  An operator drains a region at half load and later undrains it. New answers omit it at once, its
  gateway closes connections gracefully, and running streams finish. Clients with a cached answer
  are served or spilled over. After the undrain, traffic returns gradually.
rival: >-
  Route 53 drains with a weight of 0, which does not affect cached answers or open connections.
  Cloudflare has no endpoint drain in DNS-only mode. No surveyed product reports how many streams
  remain.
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
  - {at: 30s, do: drain, region: eu-west, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, overshoot: <=110%}
  # One TTL plus 30 s to close connections. Connections that stay idle for that long are closed
  # after their next request.
  - {from: 65s, to: 90s, region: eu-west, served: <=6%}
  - {from: 130s, region: eu-west, served: ">=20%"}
