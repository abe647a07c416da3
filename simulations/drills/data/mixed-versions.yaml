about: >-
  A region's agents and a director are upgraded one at a time under load. Adjacent versions must
  read each other's records, relay unknown ones and break planning ties identically. Only one
  protocol version exists so far, so the drill is a rolling restart.
rival: >-
  Most controllers run one replica or elect a leader, so mixed-version operation is rarely
  exercised.
for: 2m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}], agents: 2}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.5}
timeline:
  - {at: 30s, do: upgrade, region: eu-west, every: 10s}
  - {at: 60s, do: upgrade, director: ns1}
want:
  - {from: 30s, errors: 0, cut_streams: 0, turns: 0, overshoot: <=110%}
