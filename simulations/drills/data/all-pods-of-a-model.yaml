about: >-
  All pods of one model crash in one region while a second model keeps running there. The gateway
  spills the first model's requests to another region within a second, using the directors' plan,
  and that model's DNS answers move within two. Clients of the second model stay.
rival: >-
  k8gb and most DNS health checks rate a whole region by one port or path, so a region keeps
  receiving requests for a model it has lost. With Cilium's local affinity, the last local pod gets
  all the traffic.
for: 90s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 24}, {name: mistral, pods: 2, slots: 16}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 24}, {name: mistral, pods: 2, slots: 16}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 24}, {name: mistral, pods: 2, slots: 16}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {model: llama, fill: 0.5}
  - {model: mistral, fill: 0.4}
timeline:
  - {at: 30s, do: crash, region: eu-west, model: llama, for: 30s}
want:
  # Streams on the crashed pods are resumed elsewhere; requests without output are retried.
  - {from: 30s, errors: 0, cut_streams: 0}
  - {from: 32s, ttft_p99: <3s, overshoot: <=110%}
  # The other model's clients stay.
  - {from: 35s, to: 60s, region: eu-west, served: ">=3%"}
