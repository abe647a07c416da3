about: >-
  A region says of everybody, of clients who never came, too, that they are near: at a tenth of their
  distance, then at half of what light takes, then at about what light takes. It lies, or a proxy
  answers in its place. It gets nobody by that: no country is believed to be nearer than cables
  reach by one region's word, and who says so of most of the far ones is not believed at all.
rival: >-
  OpenGSLB learns round trips of clients from the agents' sockets and believes them for seven
  days; Cloudflare's proximity needs ten minutes to learn.
for: 2m30s
warm: 20s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 2}, {at: DE, weight: 2}, {at: ZA, weight: 1}, {at: EG, weight: 1}, {at: US, weight: 4}, {at: BR, weight: 1}, {at: AR, weight: 1}, {at: JP, weight: 3}, {at: KR, weight: 1}, {at: IN, weight: 1}]}
load:
  - {fill: 0.4}
timeline:
  - {at: 30s, do: poison-rtt, region: ap-northeast, by: 0.1, for: 40s}
  - {at: 70s, do: poison-rtt, region: ap-northeast, by: 0.35, for: 40s}
  - {at: 110s, do: poison-rtt, region: ap-northeast, by: 0.65, for: 30s}
want:
  - {from: 30s, errors: 0, cut_streams: 0, overshoot: <=110%}
  # Three in ten clients are nearest to it; the rest must not come.
  - {from: 30s, region: ap-northeast, served: <=32%, turns: <=1}
