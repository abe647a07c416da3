package stage

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"text/template"

	"github.com/rhumb-lb/rhumb/internal/atomicfile"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/crowd"
)

// zone is the drill's DNS zone. The reserved .test domain is never delegated (RFC 6761).
const zone = "inference.test"

// commonConfig is the configuration shared by agents and directors.
const commonConfig = `
log: {level: info}
admin: {listen: "{{.Admin}}"}
gossip: {bind: "{{.Gossip}}", label: drill, key_file: gossip.key, seeds: [{{range .Seeds}}"{{.}}", {{end}}]}
fleet: {ca_file: fleet.pem, cert_file: {{.Name}}.pem, key_file: {{.Name}}.key}
# All traffic is local, so clients state their simulated address in a header.
trusted_proxies: [127.0.0.0/8, 198.18.0.0/16]
`

// agentTemplate renders an agent's configuration. Go clients open spare connections under load, and
// the agent closes the unused ones after header_timeout, which fails a request sent on one at that
// instant. The template therefore raises header_timeout, which must be at least as long as the time
// for which clients keep an idle connection.
var agentTemplate = template.Must(template.New("agent").Parse(commonConfig + `
agent:
  name: agent-1
  region: {{.Name}}
  location: {lat: {{.Lat}}, lon: {{.Lon}}}
  endpoints: [{url: "http://{{.Gateway}}", addresses: [{{.Gateway.Addr}}]}]
  listen: ["{{.Gateway}}"]
  models:
{{- range .Models}}
    - {name: {{.Name}}, slots: {{.Slots}}, profile: vllm, resume: {{if $.Resume}}on{{else}}off{{end}}}
{{- end}}
  discovery: [{type: file, file: {{.Name}}.pods}]
  linger: 1s
  limits: {drain_timeout: 30s, header_timeout: 30s}
`))

var directorTemplate = template.Must(template.New("director").Parse(commonConfig + `
zone:
  name: {{.Zone}}
  serial: 1
  ttl: {{.TTL}}
  ns:
{{- range .NS}}
    - {name: {{.Name}}, addresses: [{{.Addr}}]}
{{- end}}
director:
  dns: {listen: ["{{.DNS}}"], rate: {answers: 0, denials: 0}}
  redirect: {listen: ["{{.Redirect}}"], location: endpoint}
  state_file: {{.Name}}.state
{{- if .NoHoldDown}}
  hold: 0s
{{- end}}
  geo:
    overrides:
{{- range .Overrides}}
      - {cidr: {{.CIDR}}, {{if .Country}}country: "{{.Country}}"{{else}}lat: {{.Lat}}, lon: {{.Lon}}{{end}}}
{{- end}}
`))

// configData is the input of the configuration templates.
type configData struct {
	Name, Zone    string
	Admin, Gossip netip.AddrPort
	Seeds         []netip.AddrPort
	Lat, Lon      string

	Gateway netip.AddrPort
	Models  []simulations.Model
	Resume  bool

	TTL           string
	NoHoldDown    bool
	NS            []nameServer
	DNS, Redirect netip.AddrPort
	Overrides     []override
}

type nameServer struct {
	Name string
	Addr netip.Addr
}

type override struct {
	crowd.Override
	Lat, Lon string
}

func degrees(microdegrees int32) string { return fmt.Sprintf("%.6f", float64(microdegrees)/1e6) }

// at returns a site's first address with the given port.
func (w *deployment) at(site string, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(w.network.addr(site, 1), port)
}

// configData returns the template input shared by agents and directors.
func (w *deployment) configData(name, at string) (configData, error) {
	where, err := w.drill.Locate(at)
	if err != nil {
		return configData{}, err
	}
	s := configData{
		Name: name, Zone: zone, Admin: w.network.admin(name), Gossip: w.at(name, gossipPort),
		Lat: degrees(where.Lat), Lon: degrees(where.Lon), Resume: w.drill.World.Resume, TTL: w.drill.World.TTL.String(), NoHoldDown: w.opts.noHoldDown,
	}
	for i := range w.drill.World.Directors {
		d := &w.drill.World.Directors[i]
		s.NS = append(s.NS, nameServer{d.Name, w.network.addr(d.Name, 1)})
		if d.Name != name {
			s.Seeds = append(s.Seeds, w.at(d.Name, gossipPort))
		}
	}
	return s, nil
}

// writeConfigs writes the configuration of each daemon.
func (w *deployment) writeConfigs(clients []crowd.Override) error {
	for i := range w.drill.World.Regions {
		r := &w.drill.World.Regions[i]
		s, err := w.configData(string(r.Name), r.At)
		if err != nil {
			return err
		}
		s.Gateway, s.Models = w.at(s.Name, gatewayPort), r.Models
		if err := w.cluster.WriteConfig(s.Name, agentTemplate, s); err != nil {
			return err
		}
	}
	var overrides []override
	for _, o := range clients {
		overrides = append(overrides, override{o, degrees(o.Location.Lat), degrees(o.Location.Lon)})
	}
	for i := range w.drill.World.Directors {
		d := &w.drill.World.Directors[i]
		s, err := w.configData(d.Name, d.At)
		if err != nil {
			return err
		}
		s.DNS, s.Redirect, s.Overrides = w.at(s.Name, dnsPort), w.at(s.Name, gatewayPort), overrides
		if err := w.cluster.WriteConfig(s.Name, directorTemplate, s); err != nil {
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
