about: >-
  One of three directors is killed, including its name server. Resolvers query another director, and
  regions keep reporting to the remaining two. Routing does not change, because every director
  computes the full plan from the same inputs.
rival: >-
  Most systems have a single controller. k8gb leaves that single point of failure to its users and
  has a documented split brain (k8gb-io/k8gb#1314). The Gateway API inference extension was tested
  with one endpoint picker (kubernetes-sigs/gateway-api-inference-extension#572).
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
  - {at: 30s, do: lose-director, director: ns1, for: 30s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, turns: 0, overshoot: <=110%}
  - {from: 30s, recovered_within: <=2s}
