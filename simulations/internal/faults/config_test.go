package faults

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"text/template"
)

const memberConfig = `
admin: {listen: "127.0.0.1:8088"}
gossip: {bind: "{{.Addr}}:7946", key_file: gossip.key, seeds: [{{range .Seeds}}"{{.}}:7946", {{end}}]}
fleet: {ca_file: fleet.pem, cert_file: {{.Identity}}.pem, key_file: {{.Identity}}.key}
`

var directorConfig = template.Must(template.New("director").Parse(memberConfig + `
zone:
  name: inference.test
  serial: 1
  ns: [{name: ns1, addresses: [{{index .Seeds 0}}]}, {name: ns2, addresses: [{{index .Seeds 1}}]}]
director:
  dns: {listen: ["{{.Addr}}:5300"]}
  redirect: {listen: ["{{.Addr}}:8080"], location: endpoint, scheme: http}
  state_file: {{.Name}}.state
  geo: {overrides: [{cidr: {{.Clients}}/24, lat: 48.9, lon: 2.4}]}
`))

// agentConfig leaves the timeouts at their defaults, except for those of a shutdown, which would prolong every run.
var agentConfig = template.Must(template.New("agent").Parse(memberConfig + `
agent:
  name: {{.Name}}
  region: {{.Identity}}
  location: {{.Location}}
  endpoints: [{url: "http://{{.Identity}}.test:8080", addresses: [{{.Addresses}}]}]
  listen: ["{{.Addr}}:8080"]
  models:
{{- range .Models}}
    - {name: {{.}}, slots: {{$.Slots}}, profile: vllm, resume: on}
{{- end}}
  discovery:
    - type: static
      pods:
{{- range $name, $addr := .Pods}}
        - name: {{$name}}
          models: [{{$.PodModels}}]
          http: "{{$addr}}:8000"
          grpc: "{{$addr}}:8001"
          metrics: "{{$addr}}:8002"
          openai: "{{$addr}}:9000"
{{- end}}
  providers:
    - name: provider
      url: http://{{.Provider}}:9000/v1
      credential_file: provider.key
      models: [{name: llama}, {name: hosted}]
      geographies: [us]
      concurrency: 50
      tokens_per_day: 1000000
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper}
  usage: {file: {{.Name}}.jsonl}
  linger: 2s
  limits: {drain_timeout: 10s}
`))

// The IDs of the API keys. The last two may use the provider, from which only its geography keeps the bound one.
const plainKey, paidKey, boundKey = "plain", "paid", "bound"

// keyLimits are well above the load, so a refusal means that the fleet has miscounted.
const keyLimits = "--requests-per-minute 3000 --concurrent-streams 150 --tokens-per-minute 200000 --tokens-per-day 1000000"

func (f *fleet) writeKeys() {
	f.must(f.cluster.GenerateKeys(f.Context(), directors, nil))
	f.rhumb("ns1", "keygen operator operator")
	for _, r := range regionSpecs {
		f.rhumb("ns1", fmt.Sprintf("keygen region %s --geography %s --endpoint http://%[1]s.test:8080=%[3]s", r.name, r.geography, f.gatewayAddrs(r)))
	}
	for id, options := range map[string]string{plainKey: "", paidKey: "--provider provider", boundKey: "--provider provider --geography " + boundGeography} {
		f.tokens[id] = f.rhumb("ns1", fmt.Sprintf("keys create %s --keys keys.yaml %s %s", id, keyLimits, options))
	}
	f.must(os.WriteFile(f.cluster.Path("provider.key"), []byte("sk-operator\n"), 0o600))
}

func (f *fleet) writeConfigs(s scenario) {
	seeds := []string{f.addr("ns1").String(), f.addr("ns2").String()}
	for _, name := range directors {
		f.must(f.cluster.WriteConfig(name, directorConfig, map[string]any{
			"Name": name, "Identity": name, "Addr": f.addr(name), "Seeds": seeds, "Clients": f.addr(viaConnect).Prev(),
		}))
	}
	for _, r := range regionSpecs {
		listed := []string{"llama", "mistral"}
		if s.unlisted {
			listed = r.models
		}
		pods := map[string]string{}
		for _, name := range r.pods {
			pods[name] = f.addr(name).String()
		}
		for _, name := range r.gateways {
			f.must(f.cluster.WriteConfig(name, agentConfig, map[string]any{
				"Name": name, "Identity": r.name, "Addr": f.addr(name), "Seeds": seeds, "Location": r.location,
				"Addresses": f.gatewayAddrs(r), "Models": listed, "PodModels": strings.Join(r.models, ","), "Slots": r.slots, "Pods": pods, "Provider": f.addr(provider),
			}))
		}
	}
}

// gatewayAddrs returns the addresses of a region's gateways, separated by commas.
func (f *fleet) gatewayAddrs(r regionSpec) string {
	var addrs []string
	for _, name := range r.gateways {
		addrs = append(addrs, f.addr(name).String())
	}
	return strings.Join(addrs, ",")
}

// rhumb runs a command on a host, in the fleet's directory, and returns its standard output.
func (f *fleet) rhumb(host, args string) string {
	f.Helper()
	var stderr bytes.Buffer
	inSite := f.wan.Command(host, *binary, strings.Fields(args)...)
	cmd := exec.CommandContext(f.Context(), inSite.Path, inSite.Args[1:]...)
	cmd.Dir, cmd.Stderr = f.cluster.Path(""), &stderr
	cmd.Env = append(os.Environ(), "RHUMB_HOME="+f.cluster.Home())
	out, err := cmd.Output()
	if err != nil {
		f.Errorf("rhumb %s: %v: %s%s", args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}
