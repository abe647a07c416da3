about: >-
  A region is black-holed repeatedly, each time for about as long as detection takes. Directors must
  react to every loss at once but hold the region down when it returns, or clients would fail again
  ten seconds later. Its traffic share must not oscillate with the fault.
rival: >-
  Most health checks change state after three equal results, so a region that flaps slightly more
  slowly moves in and out with its full load. PowerDNS users report checks flapping near their
  threshold. Only GCP (60 s) and Akamai delay the return.
for: 2m30s
warm: 20s
world:
  ttl: 10s
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.45}
timeline:
  - {at: 30s, do: hide-region, region: eu-west, for: 8s}
  - {at: 50s, do: hide-region, region: eu-west, for: 8s}
  - {at: 70s, do: hide-region, region: eu-west, for: 8s}
  - {at: 90s, do: hide-region, region: eu-west, for: 8s}
want:
  - {from: 30s, to: 98s, error_share: <=4%, overshoot: <=115%}
  # Moving all traffic out and back for each of the four losses would give seven turns.
  - {from: 30s, region: eu-west, turns: <=3}
  - {from: 125s, errors: 0, cut_streams: 0}
