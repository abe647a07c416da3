about: >-
  A third of all clients, on three continents, share one public resolver without ECS. It caches one
  answer for all of them. A short TTL and a rotating answer divide that traffic over time, and
  spillover corrects the rest.
rival: >-
  All clients of a resolver get the same answer: with ten equal resolvers, a 20 percent split is off
  by 12 points. Azure warns that a small number of resolvers skews its weights, and Akamai documents
  a week or more to detect a new large resolver.
for: 3m
warm: 40s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients:
  places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]
  prefixes: 3000
  resolvers:
    - {kind: isp, share: 47%}
    - {kind: public-ecs, share: 20%}
    - {kind: public, share: 33%, clients: 0, at: US}
load:
  - {fill: 0.7}
want:
  - {errors: 0, cut_streams: 0, overshoot: <=110%}
  # Sending the whole resolver to one region would give it half of all load, above its capacity.
  - {region: us-east, served: <=45%}
  - {region: eu-west, served: ">=20%"}
