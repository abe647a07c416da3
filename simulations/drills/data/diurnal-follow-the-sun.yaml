about: >-
  A day passes in four minutes, with clients all over the world. Load follows local time, and no
  region has enough slots for its own peak. Traffic must move to off-peak regions in small steps,
  without oscillating.
rival: >-
  Purely geographic routing (GeoDNS, or Azure's performance routing, which does not monitor load)
  overloads the continent at its peak. SkyWalker reports regional load varying up to 32-fold while
  global load varies by a third.
for: 5m
warm: 40s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 16}]}
    - {name: ap-south, at: azure/centralindia, models: [{name: llama, pods: 6, slots: 16}]}
clients: {places: world}
load:
  - {fill: 0.55, shape: diurnal, peak: 1.7, day: 4m}
want:
  - {errors: 0, cut_streams: 0, overshoot: <=110%, ttft_p99: <4s}
  # A day has one rise and one fall.
  - {turns: <=3}
