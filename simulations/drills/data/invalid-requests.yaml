about: >-
  One client floods a region with requests that every pod answers with status 500, several times as many
  as all valid requests. No client is moved. When the region then really fails, it is left as quickly as ever.
rival: >-
  A circuit breaker that counts status 500 takes the region out, so any client can move everyone's
  traffic.
for: 150s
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
  - {at: 30s, do: invalid, region: dublin, every: 20ms}
  - {at: 100s, do: fail, region: dublin, share: 1}
want:
  - {from: 30s, to: 98s, errors: 0, away: <=1%}
  - {from: 110s, errors: 0}
