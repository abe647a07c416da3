about: >-
  Many faults overlap. All network paths are impaired, a region and a director are lost, one pod is
  slow and one fails, and there is a rollout and a surge. The single-fault time bounds do not apply,
  but the name must resolve, errors must stay rare, and the fleet must settle soon after the last
  fault.
rival: >-
  Among the surveyed load balancers only Route 53 ARC has drills: practice runs that move traffic
  out of one zone. None can test two faults at once.
for: 4m
warm: 30s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: eu-central, at: gcp/europe-west3, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients:
  places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: us-west, weight: 6}, {at: JP, weight: 4}, {at: KR, weight: 2}]
  resolvers:
    - {kind: isp, share: 60%}
    - {kind: public-ecs, share: 20%}
    - {kind: public, share: 5%}
    - {kind: ignoring, share: 5%}
    - {kind: prefetching, share: 10%}
load:
  - {fill: 0.4}
timeline:
  - {at: 35s, do: weather, loss: 10%, delay: 50ms, for: 145s}
  - {at: 40s, do: rollout, region: us-west, every: 8s}
  - {at: 45s, do: slow, region: eu-central, pods: 1, by: 4, for: 100s}
  - {at: 50s, do: fail, region: ap-northeast, pods: 1, share: 50%, for: 60s}
  - {at: 60s, do: lose-region, region: us-east, for: 60s}
  - {at: 70s, do: lose-director, director: ns3, for: 60s}
  - {at: 80s, do: surge, near: DE, by: 2, for: 60s}
want:
  # Streams cut by the region loss started before it.
  - {from: 35s, to: 45s, error_share: <=1%}
  - {from: 60s, error_share: <=5%, overshoot: <=130%}
  - {from: 95s, to: 180s, error_share: <=0.5%}
  - {from: 190s, errors: 0, cut_streams: 0, overshoot: <=110%}
