about: >-
  Messages from two of three directors arrive ten seconds late. Traffic shifts take effect long
  after they were decided, while load keeps growing. A controller that used only measured load would
  repeat each shift, so the planner must count shifts that are still pending.
rival: >-
  On/off threshold control oscillates at about twice the loop delay, and gets worse as the delay
  grows. GORGO has no decay or damping, and endpoint pickers have been seen to herd between metric
  scrapes.
for: 3m
warm: 30s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.45}
timeline:
  - {at: 35s, do: late, director: ns1, delay: 10s}
  - {at: 35s, do: late, director: ns2, delay: 10s}
  - {at: 45s, do: surge, near: US, by: 2.2, for: 90s}
want:
  - {from: 45s, errors: 0, cut_streams: 0}
  - {from: 45s, turns: <=2}
  - {from: 70s, overshoot: <=115%}
