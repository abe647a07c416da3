about: >-
  A fifth of the clients use resolvers that cache every answer for five minutes, regardless of TTL.
  When their region is drained, DNS cannot move them for the rest of the drill. The gateway keeps
  serving them or spills their requests to another region.
rival: >-
  DNS-only load balancers cannot move these clients until the cache expires. The usual advice is a
  low TTL (Route 53 suggests 60 to 120 s for failover), which these resolvers ignore.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients:
  places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]
  resolvers:
    - {kind: isp, share: 60%}
    - {kind: public-ecs, share: 20%}
    - {kind: ignoring, share: 20%}
load:
  - {fill: 0.5}
timeline:
  - {at: 30s, do: crash, region: us-east, for: 40s}
want:
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 35s, overshoot: <=110%, ttft_p99: <3s}
