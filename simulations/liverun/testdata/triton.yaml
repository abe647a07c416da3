about: >-
  A region's only pod is killed while streaming and restarts; later the other region is drained.
  With one pod per region, two cores can run this drill on real Triton servers.
for: 45s
warm: 5s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 1, slots: 16}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 1, slots: 16}]}
  directors: [{name: ns1, at: eu-west}, {name: ns2, at: us-east}]
clients: {places: [{at: GB}, {at: US}], prefixes: 60}
load:
  - {rate: 3, answer: {median: 60, sigma: 0.5}}
timeline:
  - {at: 12s, do: crash, region: us-east, for: 8s}
  - {at: 32s, do: drain, region: eu-west, for: 8s}
want:
  - {errors: 0, cut_streams: 0}
