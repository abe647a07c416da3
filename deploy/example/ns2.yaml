# Director ns2, one of two in a single-machine fleet. Regions are not configured; they
# appear when their agents start. Paths are relative to this file.
admin:
  listen: 127.0.0.2:8088

gossip:
  bind: 127.0.0.2:7946
  label: example
  seeds: ["127.0.0.1:7946"]                 # the other director
  key_file: gossip.key

fleet:
  ca_file: fleet.pem
  cert_file: ns2.pem
  key_file: ns2.key

# Trust X-Forwarded-For from loopback, so that remote clients can be simulated.
trusted_proxies: [127.0.0.0/8, "::1/128"]

zone:
  name: inference.test
  serial: 1
  ns:
    - {name: ns1, addresses: [127.0.0.1]}
    - {name: ns2, addresses: [127.0.0.2]}
  static:
    - {name: status, type: TXT, value: '"all is well"'}

director:
  dns:
    listen: ["127.0.0.2:5300"]
    why: true
  redirect:
    listen: ["127.0.0.2:8080"]
    location: endpoint
  state_file: ns2.state
  journal: {path: ns2.journal}              # required by rhumb explain --replay and --at
  hold: 2s                                  # default 15s; shortened for failover demos
