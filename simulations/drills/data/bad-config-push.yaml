about: >-
  An invalid config is pushed to a director and a region's agents under load. Each validates the
  whole file, keeps its current config and reports the file and line. Traffic must be unaffected.
rival: >-
  A bad file applied everywhere at once is a classic cause of outages. Consul once dropped an
  unknown field silently (hashicorp/consul#2327), and tools that apply a file key by key end up with
  half of it.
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
  - {at: 30s, do: bad-config, director: ns2}
  - {at: 40s, do: bad-config, region: eu-west}
want:
  - {from: 30s, errors: 0, cut_streams: 0, turns: 0, overshoot: <=110%, ttft_p99: <3s}
