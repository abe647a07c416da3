package scaffold

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Spec describes a fleet.
type Spec struct {
	Zone string `json:"zone"`
	// Serial is the zone's SOA serial. It increases whenever the name servers change.
	Serial    uint32 `json:"serial"`
	Namespace string `json:"namespace"`
	// Image is REPOSITORY:TAG. If it is empty, the user names the image to Helm.
	Image string `json:"image,omitempty"`
	// Routed is set if directors can connect to agents. Otherwise agents use gossip.links.
	Routed bool `json:"routed"`
	// Deploy is how members get their files: one of the Deploy constants. Empty writes the files for both
	// DeployHelm and DeployCopy.
	Deploy string `json:"deploy,omitempty"`
	// ACME is the directory URL of the authority for TLS certificates. Empty uses a private CA.
	ACME      string `json:"acme,omitempty"`
	ACMEEmail string `json:"acme_email,omitempty"`
	// Usage is set if agents write a usage file, which is the default for a new fleet.
	Usage bool `json:"usage,omitempty"`
	// CertDays is the lifetime of members' and operators' certificates. Zero means until the CA expires.
	CertDays uint16 `json:"cert_days,omitempty"`
	// Advertise is the default of rhumb invite --advertise.
	Advertise string `json:"advertise,omitempty"`
	// Prometheus is set if machines open a port for their metrics.
	Prometheus bool `json:"prometheus,omitempty"`

	Models    []Model    `json:"models"`
	Regions   []Region   `json:"regions"`
	Directors []Director `json:"directors"`
}

// Kinds of deployment.
const (
	DeployHelm = "helm" // one Helm release for each cluster
	DeployJoin = "join" // machines join by invitation and make their own keys
	DeployCopy = "copy" // a directory is copied to each machine
)

func (s *Spec) certLifetime() time.Duration { return time.Duration(s.CertDays) * day }

func (s *Spec) usesHelm() bool { return s.Deploy == "" || s.Deploy == DeployHelm }

func (s *Spec) usesCopy() bool { return s.Deploy == "" || s.Deploy == DeployCopy }

// Model is a model and the Kubernetes Service of its pods.
type Model struct {
	Name    string `json:"name"`
	Host    string `json:"host,omitempty"` // agent.models[].host
	Service string `json:"service"`
	Profile string `json:"profile"` // agent.models[].profile
	// Namespace is that of the Service, if it is not the fleet's.
	Namespace string `json:"namespace,omitempty"`
	// Port is the name in the Service, or the number on the pods, of the HTTP port. Empty lets agents find it.
	Port string `json:"port,omitempty"`
}

// Region is one region. It has either a Location or coordinates, and either Addresses or a Host.
type Region struct {
	Name      string       `json:"name"`
	Location  string       `json:"location,omitempty"` // a cloud region, such as aws/us-east-1
	Lat       *float64     `json:"lat,omitempty"`
	Lon       *float64     `json:"lon,omitempty"`
	Addresses []netip.Addr `json:"addresses,omitempty"`
	Host      string       `json:"host,omitempty"`
	Models    []string     `json:"models,omitempty"` // empty means all
	// Geographies are the labels in the region's certificate.
	Geographies []string `json:"geographies,omitempty"`
}

// Director is one director. It has either Addresses or a Host.
type Director struct {
	Name      string       `json:"name"`
	Addresses []netip.Addr `json:"addresses"`
	Host      string       `json:"host,omitempty"`
	// Region names the region whose Helm release includes the director. If it is empty, the director has
	// a release of its own. A director with one of its region's addresses runs on that region's machine.
	Region string `json:"region,omitempty"`
}

// Where returns the director's host name, or else its first address.
func (d Director) Where() string {
	if d.Host != "" {
		return d.Host
	}
	return d.Addresses[0].String()
}

// Gossip returns the director's gossip port, as HOST:PORT.
func (d Director) Gossip() string { return net.JoinHostPort(d.Where(), strconv.Itoa(gossipPort)) }

// ServerName returns the name in a director's NS record, without the final dot.
func (s *Spec) ServerName(d Director) string { return cmp.Or(d.Host, d.Name+"."+s.Zone) }

// ModelsOf returns the models that a region serves.
func (s *Spec) ModelsOf(r *Region) []Model {
	return slices.DeleteFunc(slices.Clone(s.Models), func(m Model) bool {
		return len(r.Models) > 0 && !slices.Contains(r.Models, m.Name)
	})
}

// URL returns the URL of a region's endpoint.
func (s *Spec) URL(r *Region) string { return "https://" + s.host(r) }

func (s *Spec) host(r *Region) string { return cmp.Or(r.Host, r.Name+".region."+s.Zone) }

// Releases returns the names of the Helm releases' directories.
func (s *Spec) Releases() []string {
	return mapped(s.releases(), func(m member) string { return m.Name })
}

// Patterns of the values that become file names, Kubernetes names or Terraform strings.
var (
	labelPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`) })
	imagePattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^([a-z0-9][\w./:-]*):(\w[\w.-]*(@sha256:[0-9a-f]{64})?)$`)
	})
)

// reservedNames would collide with a directory or a key file.
var reservedNames = []string{KeysDir, machinesDir, dnsDir, "fleet", "gossip", "operator", "admin", "acme", "tls", tlsCA}

// validate checks what the validation of the rendered configuration files does not cover.
func (s *Spec) validate() error {
	switch {
	case s.Zone == "":
		return errors.New("the fleet has no zone; give --zone, such as --zone inference.example.com")
	case !slices.Contains([]string{"", DeployHelm, DeployJoin, DeployCopy}, s.Deploy):
		return fmt.Errorf("--deploy %s: write helm, join or copy", s.Deploy)
	case s.ACME != "" && s.usesHelm():
		return errors.New("--acme needs --deploy join or --deploy copy; in Kubernetes, use the chart's example cert-manager.yaml")
	case s.ACME == "" && s.ACMEEmail != "":
		return errors.New("--acme-email needs --acme")
	case len(s.Models) == 0 && s.usesHelm(): // on machines, agents serve the models that their pods list
		return errors.New("the fleet has no model; give --model, such as --model llama")
	case len(s.Regions) == 0:
		return errors.New("the fleet has no region; give --region, such as --region eu-west,location=aws/eu-west-1,address=192.0.2.10")
	case len(s.Directors) == 0:
		return errors.New("the fleet has no director; give --director, such as --director ns1,address=192.0.2.1")
	case !labelPattern().MatchString(s.Namespace):
		return fmt.Errorf("namespace %q: use at most 63 characters from a-z, 0-9 and inner hyphens", s.Namespace)
	case s.Image != "" && !imagePattern().MatchString(s.Image):
		return fmt.Errorf("image %q: write REPOSITORY:TAG, such as registry.example.com/rhumb:1.0.0", s.Image)
	}
	for _, m := range s.Models {
		if err := s.validateService(m); err != nil {
			return fmt.Errorf("model %q: %w", m.Name, err)
		}
	}
	for i := range s.Regions {
		if err := s.validateRegion(&s.Regions[i]); err != nil {
			return fmt.Errorf("region %q: %w", s.Regions[i].Name, err)
		}
	}
	for i := range s.Directors {
		if err := s.validateDirector(&s.Directors[i]); err != nil {
			return fmt.Errorf("director %q: %w", s.Directors[i].Name, err)
		}
	}
	return s.validateDistinct()
}

func (s *Spec) validateService(m Model) error {
	hasOtherPort := func(other Model) bool {
		return other.Service == m.Service && other.Namespace == m.Namespace && other.Port != m.Port
	}
	switch {
	case !s.usesHelm():
		return nil
	case !labelPattern().MatchString(m.Service):
		return fmt.Errorf("%q is not a valid Service name; set service= to the Service of the model's pods", m.Service)
	case m.Namespace != "" && !labelPattern().MatchString(m.Namespace):
		return fmt.Errorf("%q is not a valid namespace; set namespace= to that of the Service", m.Namespace)
	case m.Port != "" && !isPortName(m.Port) && portNumber(m.Port) == 0:
		return fmt.Errorf("%q is not a port; set port= to its name in the Service, or to its number on the pods", m.Port)
	case slices.ContainsFunc(s.Models, hasOtherPort):
		return fmt.Errorf("another model of the Service %s has a different port; give them the same port=", m.Service)
	}
	return nil
}

func isPortName(text string) bool {
	return labelPattern().MatchString(text) && strings.ContainsFunc(text, unicode.IsLetter)
}

// portNumber returns 0 if text is not the number of a port.
func portNumber(text string) uint16 {
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(number)
}

func (s *Spec) validateRegion(r *Region) error {
	switch {
	case core.RegionID(r.Name).Validate() != nil:
		return errors.New("the name is not a lower-case DNS label; write it like eu-west")
	case slices.Contains(reservedNames, r.Name) || core.NameServerLabel(r.Name):
		return errors.New("the name is reserved; choose another")
	case (r.Lat == nil) != (r.Lon == nil), (r.Location == "") == (r.Lat == nil):
		return errors.New("give either location=, such as location=aws/eu-west-1, or both lat= and lon=")
	case (r.Host == "") == (len(r.Addresses) == 0):
		return errors.New("give either address= with the gateway's public IP address, or host= with a name that will resolve to it")
	}
	if err := s.validateHost(r.Host); err != nil {
		return err
	}
	for _, name := range r.Models {
		if !slices.ContainsFunc(s.Models, func(m Model) bool { return m.Name == name }) {
			return fmt.Errorf("the fleet has no model %q; add it with --model", name)
		}
	}
	return core.CheckGeographies(r.Geographies)
}

// validateHost checks the host name of a region or director, which may be empty.
func (s *Spec) validateHost(host string) error {
	_, notIP := netip.ParseAddr(host)
	switch {
	case strings.ContainsAny(host, ":/"):
		return fmt.Errorf("host %q is not a host name; omit the scheme and port", host)
	case strings.HasSuffix("."+host, "."+s.Zone):
		return fmt.Errorf("host %q is in the zone that the directors serve; use a name outside it", host)
	case notIP == nil:
		return fmt.Errorf("host %q is an IP address; write address=%[1]s", host)
	}
	return nil
}

func (s *Spec) validateDirector(d *Director) error {
	if err := s.validateHost(d.Host); err != nil {
		return err
	}
	switch {
	case !core.NameServerLabel(d.Name):
		return errors.New("the name must be one of ns1 to ns99")
	case d.Region != "" && indexOf(s.Regions, d.Region) < 0:
		return fmt.Errorf("the fleet has no region %q; name another, or omit region=", d.Region)
	case len(d.Addresses) == 0 && d.Host == "":
		return errors.New("give address= with the static IP address that the zone will be delegated to, host= with a name that will resolve to the director, or region= to share that region's machine")
	case len(d.Addresses) > 0 && d.Host != "":
		return errors.New("give either address= or host=")
	case d.Host != "" && !strings.Contains(d.Host, "."):
		return fmt.Errorf("host %q is not a full name, such as ns1.lb.example.com", d.Host)
	case d.Host != "" && s.Deploy == DeployJoin:
		return errors.New("a machine that joins needs address=; host= is for --deploy helm and --deploy copy")
	case d.Region == "":
		return nil
	case s.usesHelm() && s.sharesMachine(d):
		return fmt.Errorf("in Kubernetes it cannot share the address of region %s; give it its own with address=, or use --deploy join or --deploy copy", d.Region)
	}
	if first := s.directorIn(d.Region); first != d {
		return fmt.Errorf("region %s already has the director %s; directors must not share a cluster", d.Region, first.Name)
	}
	return nil
}

// validateDistinct checks that no two machines share a name or an address.
func (s *Spec) validateDistinct() error {
	owners := map[string]string{}
	for _, m := range s.allDaemons() {
		claims := mapped(m.Addresses(), func(a netip.Addr) string { return "address " + a.String() })
		if m.Region == nil && m.Director.Host != "" {
			claims = append(claims, "host "+m.Director.Host)
		}
		for _, claim := range append(claims, "name "+m.Name) {
			owner, taken := owners[claim]
			switch {
			case !taken:
				owners[claim] = m.Name
			case m.Director == nil || indexOf(s.Regions, owner) < 0 || m.Director.Region != "" && m.Director.Region != owner:
				return fmt.Errorf("%s: the %s is already used by %s; give each machine its own", m.Name, claim, owner)
			case m.Director.Region == "":
				return fmt.Errorf("%s: the %s is already used by %s; to run both on one machine, add region=%[3]s", m.Name, claim, owner)
			}
		}
	}
	return nil
}

// directorIn returns the director in a region's release, or nil.
func (s *Spec) directorIn(region string) *Director {
	for i := range s.Directors {
		if s.Directors[i].Region == region {
			return &s.Directors[i]
		}
	}
	return nil
}

func mapped[T, U any](in []T, convert func(T) U) []U {
	out := make([]U, len(in))
	for i, v := range in {
		out[i] = convert(v)
	}
	return out
}
