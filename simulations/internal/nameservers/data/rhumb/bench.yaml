# A third director for the cluster in deploy/example, whose keys are in this directory.
log:
  level: warn
admin:
  listen: {{.Listen.Addr}}:8088
gossip:
  bind: {{.Listen.Addr}}:7946
  label: example
  seeds: ["{{.Seed}}"]
  key_file: gossip.key
fleet:
  ca_file: fleet.pem
  cert_file: bench.pem
  key_file: bench.key
zone:
  name: inference.test
  serial: 1
  ns:
    - {name: ns1, addresses: [{{.Listen.Addr}}]}
director:
  dns:
    listen: ["{{.Listen}}"]
    rate: {answers: 0, denials: 0}  # all queries share one address; the other servers are unlimited too
  redirect:
    listen: ["{{.Listen.Addr}}:8080"]
    location: endpoint
  state_file: bench.state
  geo:
    file: "{{.Database}}"
