about: >-
  The largest region, with half of all clients, is killed at peak load. Each region's autoscaler
  follows the pods that the loss of any one region would need, so the two smaller regions have grown
  beforehand. They take all clients without a queue, before a new pod could have started.
rival: >-
  An autoscaler that follows its own region's load needs a fixed margin in every region, the largest
  included, although that region's spare pods are lost with it.
for: 5m
warm: 2m
world:
  regions:
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 9, slots: 24}], autoscale: {max: 30, failover: 0.65}}
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}], autoscale: {max: 30, failover: 0.65}}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 24}], autoscale: {max: 30, failover: 0.65}}
clients: {places: [{at: US, weight: 5}, {at: GB, weight: 3}, {at: JP, weight: 2}]}
load:
  - {fill: 0.65}
timeline:
  - {at: 3m30s, do: lose-region, region: us-east}
want:
  # The p99 is about 0.65 s before the loss, and stays below twice that.
  - {from: 2m, to: 3m30s, ttft_p99: <=800ms}
  - {from: 3m30s, ttft_p99: <=1.2s}
  - {from: 3m40s, errors: 0, overshoot: <=100%}
