gossip: {key_file: gossip.key, advertise: "192.0.2.10:7946"}
fleet: {ca_file: fleet.pem, cert_file: eu-west.pem, key_file: eu-west.key}
agent:
  name: a1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints: [{url: "http://192.0.2.10:8080"}]
  cache_overflow: wait
  models:
    - {name: a, balance: round-robin}
    - {name: b, balance: round-robin, cache_overflow: spill}
    - {name: c, cache_overflow: hold}
    - {name: d}
  discovery: [{type: static, pods: [{name: p0, http: "10.0.0.1:8000"}]}]
  listen: [":8080"]
