about: >-
  An operator gives a region half of what the plan would, for a maintenance of a part of it or to try a
  new version by few, and takes that back. Its clients' share halves within a TTL, nobody is refused or
  cut off, and no other region is overrun by the rest.
rival: >-
  Weighted records of Route 53 or NS1 split answers by numbers that somebody has to work out anew
  when load or regions change; here the weight is of what the plan says at any time.
for: 2m30s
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
  - {at: 30s, do: weight, region: eu-west, share: 0.5, for: 60s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, overshoot: <=110%}
  - {from: 60s, to: 90s, region: eu-west, served: <=24%}
  - {from: 120s, region: eu-west, served: ">=27%"}
