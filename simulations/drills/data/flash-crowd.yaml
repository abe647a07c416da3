about: >-
  Load from one country triples within a second. The nearest region fills before DNS can react, so
  its gateway spills the excess to other regions within their spillover budgets. DNS follows within
  two control loop delays and moves only the planned amount. Traffic returns when the surge ends.
rival: >-
  NS1 sheds answers above a watermark without considering free capacity elsewhere or answers it has
  already given. On/off thresholds oscillate at twice the loop delay, as the Apache Traffic Control
  manual describes. OpenGSLB returns SERVFAIL when every backend exceeds its CPU limit.
for: 2m30s
warm: 30s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: us-west, weight: 6}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.35}
timeline:
  - {at: 40s, do: surge, near: DE, by: 3, for: 60s}
want:
  - {from: 40s, errors: 0, cut_streams: 0}
  # Spillover must limit the overload to five seconds.
  - {from: 47s, overshoot: <=110%}
  - {from: 50s, to: 100s, ttft_p99: <4s}
  - {from: 40s, to: 100s, turns: <=1}
  - {from: 100s, turns: <=1, overshoot: <=110%}
