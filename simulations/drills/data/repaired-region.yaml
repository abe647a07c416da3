about: >-
  One region fails every request and is repaired. Later another is six times slower and is repaired. Each
  gets its clients back without an operator, and no request fails on the way.
rival: >-
  An operator who drains a region by hand must also notice the repair, and then sends all clients back
  at once.
for: 5m
warm: 20s
world:
  regions:
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 32}]}
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 32}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 32}]}
clients:
  places: [{at: US, weight: 40}, {at: GB, weight: 35}, {at: JP, weight: 25}]
load:
  - {fill: 0.3}
timeline:
  - {at: 30s, do: fail, region: dublin, share: 1, for: 40s}
  - {at: 120s, do: slow, region: tokyo, by: 6, for: 60s}
want:
  - {from: 40s, errors: 0, cut_streams: 0}
  - {from: 70s, to: 78s, region: dublin, served: <=5%}
  - {from: 100s, to: 120s, region: dublin, served: ">=22%"}
  - {from: 145s, to: 180s, region: tokyo, served: <=8%}
  - {from: 270s, region: tokyo, served: ">=15%"}
