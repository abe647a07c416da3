gossip: {key_file: gossip.key, advertise: "192.0.2.10:7946"}
fleet: {ca_file: fleet.pem, cert_file: eu-west.pem, key_file: eu-west.key}
log: {level: loud, format: xml}
agent:
  name: "a/1"
  region: EU
  location: {lat: 53.35}
  endpoints: [{url: "https://eu.example.com"}, {url: "ftp://eu.example.com/x"}]
  models: [{name: "a model"}]
  discovery:
    - type: consul
      pods:
        - {name: p0, http: "10.0.0.1"}
        - {name: p0, http: "pod:8000"}
  listen: [":8080", "127.0.0.1:8080"]
  tls: {cert_file: gateway.pem}
  balance: fastest
  learn_slots: never
  probe: {interval: 1m, timeout: 1ms, canary: sometimes, canary_text: ""}
  auth: {mode: maybe}
