about: >-
  All pods of a region are replaced, one every eight seconds, at more than half load. A terminating
  pod gets no new requests and finishes its streams. Each new pod warms up before it gets a full
  share. Clients must not notice.
rival: >-
  A terminating Triton refuses new connections but still answers on open ones, including probes. A
  balancer that reuses connections misses the shutdown, and its idle connections make each pod wait
  the full 30 s. vllm-project/router#279 describes routing to pods that are no longer ready.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.55}
timeline:
  - {at: 30s, do: rollout, region: us-east, every: 8s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, ttft_p99: <3s, overshoot: <=110%, repeated: <=103%}
