package liverun

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"text/template"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/loadgen"
)

// zone is the drill's DNS zone. The reserved .test domain is never delegated (RFC 6761).
const zone = "inference.test"

// commonConfig is the configuration shared by agents and directors.
const commonConfig = `
log: {level: info}
admin: {listen: "{{.Admin}}"}
gossip: {bind: "{{.Gossip}}", label: drill, key_file: gossip.key, seeds: [{{range .NS}}{{if ne .Name $.Name}}"{{.Gossip}}", {{end}}{{end}}]}
fleet: {ca_file: fleet.pem, cert_file: {{.Name}}.pem, key_file: {{.Name}}.key}
# All traffic is local, so clients state their simulated address in a header.
trusted_proxies: [127.0.0.0/8, 198.18.0.0/16]
`

// agentTemplate renders an agent's configuration.
const agentTemplate = commonConfig + `
agent:
  name: agent-1
  region: {{.Name}}
  location: {lat: {{.Degrees .At.Lat}}, lon: {{.Degrees .At.Lon}}}
  endpoints: [{url: "http://{{.HTTP}}", addresses: [{{.HTTP.Addr}}]}]
  listen: ["{{.HTTP}}"]
  auth: {mode: none}
  models:
{{- range .Models}}
    - {name: {{.Name}}, slots: {{.Slots}}, profile: vllm, resume: {{if $.Resume}}on{{else}}off{{end}}}
{{- end}}
  discovery: [{type: file, file: {{.Name}}.pods}]
  linger: 1s
  limits: {drain_timeout: 30s}
`

const directorTemplate = commonConfig + `
zone:
  name: {{.Zone}}
  serial: 1
  ttl: {{.TTL}}
  ns:
{{- range .NS}}
    - {name: {{.Name}}, addresses: [{{.Gossip.Addr}}]}
{{- end}}
director:
  dns: {listen: ["{{.DNS}}"], rate: {answers: 0, denials: 0}}
  redirect: {listen: ["{{.HTTP}}"], location: endpoint}
  state_file: {{.Name}}.state
{{- if .NoHoldDown}}
  hold: 0s
{{- end}}
  geo:
    overrides:
{{- range .Overrides}}
      - {cidr: {{.CIDR}}, {{if .Country}}country: "{{.Country}}"{{else}}lat: {{$.Degrees .Location.Lat}}, lon: {{$.Degrees .Location.Lon}}{{end}}}
{{- end}}
`

// configData is the input of the configuration templates.
type configData struct {
	*simulations.World
	Name, Zone    string
	At            core.Location
	Admin, Gossip netip.AddrPort
	HTTP          netip.AddrPort // of the gateway or redirector
	DNS           netip.AddrPort
	NS            []nameServer
	Models        []simulations.Model
	Overrides     []loadgen.Override
	NoHoldDown    bool
}

type nameServer struct {
	Name   string
	Gossip netip.AddrPort
}

// Degrees formats a latitude or longitude.
func (configData) Degrees(micro int32) string { return fmt.Sprintf("%.6f", float64(micro)/1e6) }

// at returns a site's first address with the given port.
func (w *deployment) at(site string, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(w.network.addr(site, 1), port)
}

// writeConfigs writes the configuration of each daemon.
func (w *deployment) writeConfigs(clients []loadgen.Override) error {
	for _, site := range daemonSites(w.drill) {
		where, err := w.drill.Locate(site.at)
		if err != nil {
			return err
		}
		s := configData{
			World: &w.drill.World, Name: site.name, Zone: zone, At: where, Overrides: clients, NoHoldDown: w.opts.noHoldDown,
			Admin: w.network.admin(site.name), Gossip: w.at(site.name, gossipPort),
			HTTP: w.at(site.name, gatewayPort), DNS: w.at(site.name, dnsPort),
		}
		for _, d := range w.directors {
			s.NS = append(s.NS, nameServer{d.Name, w.at(d.Name, gossipPort)})
		}
		text := directorTemplate
		if r := w.region(core.RegionID(site.name)); r != nil {
			text, s.Models = agentTemplate, r.spec.Models
		}
		if err := w.cluster.WriteConfig(s.Name, template.Must(template.New(s.Name).Parse(text)), s); err != nil {
			return err
		}
	}
	return nil
}

func (w *deployment) writeKeys(ctx context.Context) error {
	var directors []string
	for _, p := range w.directors {
		directors = append(directors, p.Name)
	}
	gateways := map[string]netip.AddrPort{}
	for _, r := range w.regions {
		gateways[r.name] = w.at(r.name, gatewayPort)
	}
	return w.cluster.GenerateKeys(ctx, directors, gateways)
}

// publishPods atomically replaces the file from which the agent discovers the pods.
func (r *site) publishPods() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	b.WriteString("pods:")
	if len(r.pods) == 0 {
		b.WriteString(" []")
	}
	for _, p := range r.pods {
		fmt.Fprintf(&b, "\n  - {name: %s, http: \"%s\", metrics: \"%s\", models: [%s], terminating: %v}",
			p.name, p.at(podPort), p.at(metricsPort), p.model.Name, p.terminating)
	}
	b.WriteByte('\n')
	return atomicfile.Save(r.deployment.cluster.Path(r.name+".pods"), []byte(b.String()), 0o600)
}
