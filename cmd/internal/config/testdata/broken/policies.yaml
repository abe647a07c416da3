fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
gossip: {advertise: 192.0.2.1:7946, key_file: gossip.key}
zone:
  name: inference.example.com
  serial: 1
  ns: [{name: ns1, addresses: [192.0.2.1]}]
  names:
    - {name: a, only: [EU West]}
    - {name: b, policy: nobody}
    - {name: c, policy: round}
    - {name: d, answers: 5}
    - {name: e, answers: 0, cnames: [LLM.example.com., "::1", llm.example.com, "a:443", a.inference.example.com]}
    - {name: f, answers: 2, policy: near}
  policies:
    - {name: near, kind: latency, to: [{region: eu-west}, {region: us-east, price: 40ms}]}
    - {name: round, kind: failover, to: [{region: eu-west}, {policy: about}]}
    - {name: about, kind: latency, to: [{policy: round, weight: 3}]}
    - {name: about, kind: fastest, to: []}
    - name: places
      kind: geo
      to: [{region: eu-west, places: [Europe, US-CA]}, {}]
director:
  dns: {listen: ["192.0.2.1:53"]}
