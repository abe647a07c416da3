gossip: {bind: "192.0.2.53:7946", key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone:
  name: example.test
  serial: 7
  ttl: 30s
  ns: [{name: ns1, addresses: [192.0.2.53, "2001:db8::53"]}]
  static: [{name: status, type: TXT, value: '"ok"', ttl: 5m}]
  names: [{name: chat, model: llama, policy: world, only: [eu, us], cnames: [llm.example.com, 192.0.2.80]}, {name: any, model: llama, answers: 2}]
  policies:
    - {name: world, kind: geo, to: [{places: [europe], policy: europe}, {region: us}]}
    - {name: europe, kind: failover, to: [{region: eu}, {region: us}]}
  dnssec: {key_dir: .}
director:
  dns: {listen: ["192.0.2.53:53"], why: true, cookie_file: cookies, update_keys_file: update.keys, rate: {answers: 600}}
  redirect: {listen: ["192.0.2.53:443"], location: endpoint, tls: {cert_file: tls.pem, key_file: tls.key}}
  state_file: director.state
  journal: {path: director.journal, size: 64MiB}
  hold: 9s
  moves: 0.5
  geo: {overrides: [{cidr: 10.1.0.0/16, country: DE}]}
