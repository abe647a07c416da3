about: >-
  A region dies. Later the director nearest to its clients is cut off from the other regions and
  from its peer, but not from resolvers. It must not send clients back to the dead region. When a
  second region dies, which only the peer can see, resolvers must already prefer the peer.
rival: >-
  Route 53, gdnsd and Akamai fail open once every region is marked down, and then answer with all
  regions, including those that they saw fail earlier.
for: 3m
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
  directors: [{name: ns1, at: aws/eu-west-2}, {name: ns2, at: aws/us-west-1}]
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: us-west, weight: 3}, {at: JP, weight: 3}]}
load:
  - {fill: 0.35}
timeline:
  - {at: 25s, do: lose-region, region: eu-west}
  - {at: 55s, do: partition, director: ns1, to: ns2}
  - {at: 55s, do: partition, director: ns1, to: eu-west}
  - {at: 55s, do: partition, director: ns1, to: us-east}
  - {at: 55s, do: partition, director: ns1, to: us-west}
  - {at: 55s, do: partition, director: ns1, to: ap-northeast}
  - {at: 120s, do: lose-region, region: us-east}
want:
  # The few errors are of clients whose resolvers ignore the TTL, and of long streams.
  - {from: 55s, to: 90s, error_share: <=1%}
  # One query in ten still goes to the cut-off director, as resolvers measure it again.
  - {from: 140s, error_share: <=7%}
