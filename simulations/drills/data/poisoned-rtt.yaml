about: >-
  A region under-reports its RTT to all clients, including ones it never served. It claims a tenth
  of the true RTT, then half the speed-of-light minimum, then about that minimum, as a lying region
  or an intercepting proxy might. It must gain no traffic: directors reject physically implausible
  RTTs from a single region, and ignore a region that reports them for most distant countries.
rival: >-
  OpenGSLB learns client RTTs from its agents' sockets and trusts them for seven days. Cloudflare's
  proximity steering needs ten minutes to learn.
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
  # The region is nearest to 30% of clients and must not attract the others.
  - {from: 30s, region: ap-northeast, served: <=32%, turns: <=1}
