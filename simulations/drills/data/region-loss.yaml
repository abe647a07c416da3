about: >-
  A whole region is killed at once, pods, agents and addresses, while streams are under way.
  Directors miss four statuses, find with their own probes that nobody answers, and leave the
  region out of every new answer within three seconds. Who asks DNS only goes on failing until the
  answer that they have ends, so the errors stop after the detection and one TTL: that is the
  floor of any balancer that answers names, and why the TTL is short. When the region comes back
  it fills up again without being run over.
rival: >-
  gdnsd's defaults want ten failed checks ten seconds apart, 100 s, before the first new answer;
  Route 53 needs three failed checks of 10 s and a TTL of 60 s, about 90 s; k8gb's own
  demonstration of a failover takes 35 to 48 s.
for: 3m30s
warm: 20s
world:
  ttl: 10s # and no longer, however much room there is
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients: {places: [{at: GB, weight: 3}, {at: DE, weight: 3}, {at: US, weight: 5}, {at: BR, weight: 1}, {at: JP, weight: 4}, {at: KR, weight: 2}]}
load:
  - {fill: 0.5}
timeline:
  - {at: 30s, do: lose-region, region: us-east, for: 50s}
want:
  # Streams that are cut have begun before: a third of all clients are at home there, and half of
  # their requests of the last ten seconds are under way. The rest is chance.
  - {from: 20s, to: 30s, error_share: <=20%}
  # Three seconds to notice, and the TTL.
  - {from: 30s, to: 80s, recovered_within: <=14s, error_share: <=5%}
  - {from: 55s, to: 80s, errors: 0, cut_streams: 0, overshoot: <=110%}
  # It is back: nobody may notice, and it must have its clients again.
  - {from: 80s, errors: 0, cut_streams: 0, overshoot: <=110%}
  # Its models load for a minute, and its pods warm up.
  - {from: 170s, region: us-east, served: ">=20%"}
