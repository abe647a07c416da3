package scaffold

import (
	"bytes"
	"embed"
	"encoding/json"
	"hash/crc32"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"text/template"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	machinesDir = "machines"
	dnsDir      = "dns"
	gossipPort  = 7946
	// sharedGossipPort is the agent's port on a machine whose director has gossipPort.
	sharedGossipPort = 7947
)

//go:embed templates
var templateFiles embed.FS

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"quote": quote,
		"indent": func(n int, text string) string {
			pad := strings.Repeat(" ", n)
			return pad + strings.ReplaceAll(strings.TrimRight(text, "\n"), "\n", "\n"+pad)
		},
	}).ParseFS(templateFiles, "templates/*"))
})

// quote formats a value as JSON, which is also valid in YAML. Without quotes, Helm would read names such as
// "no" and "on" as booleans.
func quote(v any) (string, error) {
	data, err := json.Marshal(v)
	return string(data), err
}

func execute(name string, data any) ([]byte, error) {
	var out bytes.Buffer
	err := templates().ExecuteTemplate(&out, name+".tmpl", data)
	return out.Bytes(), err
}

// member is the input of the templates. It describes one daemon on a machine, or one Helm release; a release can have both a
// Region and a Director. The templates of the delegation use only the Spec.
type member struct {
	*Spec
	Name     string
	Region   *Region
	Director *Director

	HasCA bool // the fleet has a private CA for TLS

	// The following fields are for a daemon on a machine.
	Daemon       string // "agent" or "director"
	Shared       bool   // the machine runs both daemons
	Discovery    string // an agent's source of pods, in YAML
	Backends     []string
	DNSAddresses []netip.Addr

	keys *keyStore
}

// daemons returns one member for each daemon of a machine.
func (s *Spec) daemons(m Machine) (all []member) {
	shared := m.Region != nil && m.Director != nil
	if m.Region != nil {
		all = append(all, member{Spec: s, Name: m.Region.Name, Region: m.Region, Daemon: "agent", Shared: shared, Discovery: "{type: file, file: pods.yaml}"})
	}
	if m.Director != nil {
		all = append(all, member{Spec: s, Name: m.Director.Name, Director: m.Director, Daemon: "director", Shared: shared})
	}
	return all
}

// allDaemons returns one member for each region, followed by one for each director.
func (s *Spec) allDaemons() []member {
	var all []member
	for _, m := range s.Machines() {
		all = append(all, s.daemons(m)...)
	}
	slices.SortStableFunc(all, func(a, b member) int { return strings.Compare(a.Daemon, b.Daemon) })
	return all
}

// Joins reports whether the machine gets its files from rhumb join.
func (m member) Joins() bool { return m.Deploy == DeployJoin }

// GossipFile returns the name of the daemon's gossip key file. Two daemons cannot share one, because each rewrites
// it during a rotation.
func (m member) GossipFile() string {
	if m.Shared && m.Director != nil {
		return m.Name + "-gossip.key"
	}
	return gossipKey
}

// SharedGossip returns the gossip address of an agent that shares its machine with a director.
func (m member) SharedGossip() netip.AddrPort {
	return netip.AddrPortFrom(m.Region.Addresses[0], sharedGossipPort)
}

// DNSListen returns the name server's listen addresses.
func (m member) DNSListen() []string {
	if len(m.DNSAddresses) == 0 {
		return []string{":53"}
	}
	return mapped(m.DNSAddresses, func(a netip.Addr) string { return netip.AddrPortFrom(a, 53).String() })
}

// RedirectListen returns the redirector's listen addresses. A gateway on the same machine has port 443. The other
// redirectors then use its second port too, because clients reach all under one name.
func (m member) RedirectListen() []string {
	switch {
	case m.sharesMachine(m.Director):
		return []string{":8443"}
	case m.hasSharedMachine():
		return []string{":443", ":8443"}
	default:
		return []string{":443"}
	}
}

// releases returns one member for each region, and one for each director that is in no region's cluster.
func (s *Spec) releases() (all []member) {
	for _, m := range s.allDaemons() {
		if m.Region != nil {
			m.Director = s.directorIn(m.Name)
		} else if m.Director.Region != "" {
			continue
		}
		all = append(all, m)
	}
	return all
}

// Addresses returns the public addresses of a machine.
func (m member) Addresses() []netip.Addr {
	if m.Region != nil {
		return m.Region.Addresses
	}
	return m.Director.Addresses
}

// Gossip returns the gossip address at the first of the given IP addresses.
func (member) Gossip(addrs []netip.Addr) string {
	return netip.AddrPortFrom(addrs[0], gossipPort).String()
}

// Peers returns the gossip addresses of all directors but the named one. None is a name in the zone, so that the
// fleet forms before the zone is delegated.
func (m member) Peers(except string) []string {
	others := slices.DeleteFunc(slices.Clone(m.Directors), func(d Director) bool { return d.Name == except })
	return mapped(others, Director.Gossip)
}

// Location returns the region's location in YAML.
func (m member) Location() (string, error) {
	if m.Region.Location != "" {
		return quote(m.Region.Location)
	}
	return quote(map[string]*float64{"lat": m.Region.Lat, "lon": m.Region.Lon})
}

// service is a Kubernetes Service and the models that its pods serve.
type service struct {
	Name      string
	Namespace string
	Port      string
	Models    []string
}

// PortNumber returns 0 unless the port is given by number.
func (s service) PortNumber() uint16 { return portNumber(s.Port) }

// Services groups the region's models by Service.
func (m member) Services() (all []service) {
	for _, model := range m.ModelsOf(m.Region) {
		i := slices.IndexFunc(all, func(s service) bool { return s.Name == model.Service && s.Namespace == model.Namespace })
		if i < 0 {
			i, all = len(all), append(all, service{Name: model.Service, Namespace: model.Namespace, Port: model.Port})
		}
		all[i].Models = append(all[i].Models, model.Name)
	}
	return all
}

// ImageParts returns the image's repository and tag.
func (m member) ImageParts() []string {
	name, digest, pinned := strings.Cut(m.Image, "@")
	at := strings.LastIndexByte(name, ':')
	if pinned {
		name += "@" + digest
	}
	return []string{name[:at], name[at+1:]}
}

// Key returns the text of a file in the keys directory.
func (m member) Key(name string) (string, error) {
	data, err := m.keys.read(name)
	return string(data), err
}

// Line returns the only line of a file in the keys directory. Programs that read a token from a Secret do
// not all remove a final newline.
func (m member) Line(name string) (string, error) { return userfile.ReadLine(m.keys.path(name)) }

// NameServer returns the DNS address of the director that takes a release's ACME challenges: its own, or else one chosen
// by its name, so that renewals do not all depend on one director.
func (m member) NameServer() string {
	d := m.Director
	if d == nil {
		d = &m.Directors[crc32.ChecksumIEEE([]byte(m.Name))%uint32(len(m.Directors))]
	}
	return net.JoinHostPort(d.Where(), "53")
}

// record is a set of address records.
type record struct {
	Host, Type string
	Addresses  []netip.Addr
}

// Glue returns the address records of the name servers.
func (m member) Glue() (all []record) {
	for _, d := range m.Directors {
		all = append(all, addressRecords(d.Name, d.Addresses)...)
	}
	return all
}

// addressRecords returns a host's A and AAAA records, if it has such addresses.
func addressRecords(host string, addresses []netip.Addr) []record {
	return slices.DeleteFunc([]record{
		{host, "A", slices.DeleteFunc(slices.Clone(addresses), netip.Addr.Is6)},
		{host, "AAAA", slices.DeleteFunc(slices.Clone(addresses), netip.Addr.Is4)},
	}, func(r record) bool { return len(r.Addresses) == 0 })
}

// renderer collects rendered files by path, and keeps the first error.
type renderer struct {
	keys  *keyStore
	files map[string][]byte
	err   error
}

// add renders the template that has the file's base name.
func (r *renderer) add(file string, data any) { r.addAs(file, path.Base(file), data) }

func (r *renderer) addAs(file, name string, data any) {
	if r.err == nil {
		r.files[file], r.err = execute(name, data)
	}
}

// copyKeys copies files from the keys directory to dir.
func (r *renderer) copyKeys(dir string, names ...string) {
	for _, name := range names {
		if r.err == nil {
			r.files[path.Join(dir, name)], r.err = r.keys.read(name)
		}
	}
}

// render returns all files but the keys and the state file, by slash-separated path.
func render(s *Spec, keys *keyStore) (map[string][]byte, error) {
	r := &renderer{keys: keys, files: map[string][]byte{}}
	r.addAs(".gitignore", "gitignore", nil)
	zone := member{Spec: s}
	r.add(dnsDir+"/delegation.zone", zone)
	r.addAs(dnsDir+"/route53/main.tf", "route53.tf", zone)
	r.addLatencyRecords(s)
	r.addAs(dnsDir+"/clouddns/main.tf", "clouddns.tf", zone)
	hasCA := keys.has(tlsCA + ".crt")
	if s.Prometheus {
		r.addPrometheus(s, hasCA)
	}
	if s.usesHelm() {
		for _, m := range s.releases() {
			m.keys, m.HasCA = keys, hasCA
			r.add(m.Name+"/values.yaml", m)
			r.add(m.Name+"/secrets.yaml", m)
		}
	}
	if s.usesCopy() {
		for _, machine := range s.Machines() {
			for _, m := range s.daemons(machine) {
				m.HasCA = hasCA
				r.addDaemon(MachineDir(machine), m)
			}
		}
	}
	return r.files, r.err
}

// MachineDir returns the path of a machine's files in the output directory.
func MachineDir(m Machine) string { return path.Join(machinesDir, m.Name()) }

// addDaemon adds the files of one daemon to its machine's directory.
func (r *renderer) addDaemon(dir string, m member) {
	r.add(path.Join(dir, m.Daemon+".yaml"), m)
	r.addAs(path.Join(dir, m.Daemon+".env"), "env", m)
	r.copyKeys(dir, fleetCert, m.Name+".pem", m.Name+".key", gossipKey, AdminTokenFile, "admin.crt", "admin.key")
	r.files[path.Join(dir, m.GossipFile())] = r.files[path.Join(dir, gossipKey)]
	if m.ACME == "" {
		r.copyKeys(dir, "tls.crt", "tls.key")
	}
	if m.Prometheus {
		r.copyKeys(dir, ReadTokenFile)
	}
	if m.HasCA {
		r.copyKeys(path.Join(dir, "trust"), tlsCA+".crt")
	}
	if m.Region != nil {
		r.copyKeys(dir, "pepper", "keys.yaml")
		r.add(path.Join(dir, PodsFile), m)
	}
}
