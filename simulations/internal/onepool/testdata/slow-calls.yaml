about: All pods of one region become six times slower, so that half of its unstreamed calls would time out. The others have room.
for: 5m
warm: 60s
world:
  regions:
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 256}]}
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 256}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 256}]}
clients:
  places: [{at: US, weight: 40}, {at: GB, weight: 35}, {at: JP, weight: 25}]
load:
  - {rate: 9, streams: 0, prompt: {median: 1500, sigma: 0.7}}
timeline:
  - {at: 90s, do: slow, region: dublin, by: 6}
