about: >-
  A pod passes its probes but fails every request, like a crashed backend behind a healthy server.
  Because it fails fast it always looks idle, so least-loaded balancing favours it. Outlier
  detection ejects it after a few requests, which are retried on other pods.
rival: >-
  Triton's health endpoint can return 200 while every request gets 500
  (triton-inference-server/server#7230, #8604). vLLM's production-stack reports a 22-hour outage
  behind a passing health check. Active checks alone cannot detect this.
for: 90s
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
  - {at: 30s, do: fail, region: ap-northeast, pods: 1, share: 100%, for: 40s}
want:
  # Each failed request is retried on another pod. Ejection takes five failures at first, and one
  # each time the pod is tried again.
  - {from: 30s, errors: 0, cut_streams: 0, repeated: <=102%}
  - {from: 35s, ttft_p99: <3s}
