about: >-
  One region is cut off from gossip but keeps serving. Its status goes stale, so the directors rely
  on their own probes, which return a signed status with its load. The region stays in service:
  missing gossip alone does not prove a failure.
rival: >-
  trafficcontrol#6439 describes a tool that trusted one monitor's view, so a partition marked
  everything down. OpenGSLB removes an agent after 30 s of silence.
for: 2m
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
  - {at: 30s, do: silence, region: ap-northeast, for: 50s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, overshoot: <=110%, turns: 0}
  - {from: 40s, to: 80s, region: ap-northeast, served: ">=30%"}
