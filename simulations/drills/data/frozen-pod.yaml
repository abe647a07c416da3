about: >-
  One of four pods is suspended: it accepts connections but answers nothing. When its probes fail,
  copies on the other pods overtake its requests.
rival: >-
  Health checks keep new requests from the pod, but those that it already has wait until a timeout
  ends them.
for: 90s
warm: 20s
world:
  regions:
    - {name: dublin, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 32}]}
    - {name: virginia, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 32}]}
    - {name: tokyo, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 32}]}
clients:
  places: [{at: IE}]
  prefixes: 200
  sdk: {retries: 0, first: 1m} # one request may have caused the pause, and stays for 30 s
load:
  - {rate: 12, streams: 0.3, answer: {sigma: 0.2}}
timeline:
  - {at: 30s, do: hang, region: dublin, pods: 1}
want:
  - {errors: 0, cut_streams: 0}
