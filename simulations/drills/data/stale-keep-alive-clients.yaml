about: >-
  Clients keep connections for five minutes and do not query DNS while they use them. When a surge
  overloads their region, new DNS answers cannot move them. The gateway gracefully closes the
  planned share of connections, so those clients resolve the name again.
rival: >-
  Within Kubernetes, keep-alive likewise pins all traffic to one pod
  (triton-inference-server/server#6177). Across regions, a DNS load balancer cannot close a
  connection.
for: 3m
warm: 30s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients:
  places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]
  sdk: {reuse: 5m}
load:
  - {fill: 0.4}
timeline:
  - {at: 40s, do: surge, near: GB, by: 3}
want:
  - {from: 40s, errors: 0, cut_streams: 0}
  - {from: 47s, overshoot: <=110%}
  - {from: 90s, ttft_p99: <4s, turns: <=1}
