gossip: {advertise: "192.0.2.1:7946", key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone:
  name: inference.example.com
  serial: 1
  ns: [{name: ns1, addresses: [192.0.2.1]}]
director:
  dns: {listen: ["192.0.2.1:53"]}
  shadow:
    name: chat_example
    servers: [192.0.2.53]
    host: route
    every: 1s
    regions: [{name: eu-west}, {name: EU, addresses: [203.0.113.7, 203.0.113.7]}]
