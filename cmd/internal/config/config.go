// Package config loads and validates the YAML configuration of agents and directors. An unknown
// key, wrong unit, duplicate or invalid value is a [strict.Problem] with a file, line, key and remedy. All
// problems are reported together.
//
// In increasing precedence, a value comes from the field's default tag, the file, the variable
// RHUMB_SECTION_KEY and the flag --set section.key=value. Fields tagged reload:"live" can change at
// run time; the others need a restart. User-defined names (models, regions, hosts) are values in
// list items, never map keys.
//
// The schema is in config.go and config_*.go, whose field comments become docs/reference/config.md.
// load.go and override.go read it, check*.go validate it, and options*.go convert it to daemon
// options. Only this package requirements viper; package strict parses the YAML.
package config

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/director/geo"
)

// Config is a validated configuration with defaults applied.
type Config struct {
	// Logging to standard error.
	Log Log `mapstructure:"log"`
	// The admin API, `/metrics`, `/healthz` and `/readyz`.
	Admin Admin `mapstructure:"admin"`
	// Fleet membership, by SWIM gossip. An agent without this section, `fleet`, `agent.location` and `agent.endpoints` runs alone.
	Gossip Gossip `mapstructure:"gossip"`
	// This member's identity. Create the files with `rhumb keygen`.
	Fleet Fleet `mapstructure:"fleet"`
	// The DNS zone, identical on all directors. Optional for agents.
	Zone Zone `mapstructure:"zone"`
	// A policy file in the format of `rhumb apply`, which the daemon reads and never edits. A signed change wins over it.
	PolicyFile string `mapstructure:"policy_file" reload:"live"`
	// Networks whose X-Forwarded-For header is trusted. Empty trusts none, so that clients cannot
	// choose their own location.
	TrustedProxies []netip.Prefix `mapstructure:"trusted_proxies" reload:"live"`
	// Networks of load balancers whose connections to the gateway or the redirector must begin with a PROXY
	// protocol header, version 1 or 2.
	ProxyProtocol []netip.Prefix `mapstructure:"proxy_protocol" reload:"live"`
	// Web origins whose pages may call the gateway or the redirector, like https://app.example.com or
	// `https://*.example.com`. If it is empty, gateways allow local pages and desktop applications.
	CORSOrigins []string `mapstructure:"cors_origins" reload:"live"`
	// Whether every client that offers HTTP/2 gets it. By default, one that also offers HTTP/1.1 gets that under the names
	// that fail over, because it would not leave a dead HTTP/2 connection.
	PreferHTTP2 bool `mapstructure:"prefer_http2" default:"false"`
	// Present only if the file configures a director.
	Director *Director `mapstructure:"director"`
	// Present only if the file configures an agent.
	Agent *Agent `mapstructure:"agent"`

	loaded loadedFiles
}

// loadedFiles keeps what validation read from large files, so that they are read only once.
type loadedFiles struct {
	records  []string // the records of zone.file that are served
	geo      *geo.Map // nil if no GeoIP database was read
	geoCache *geoCache

	standalone bool        // the file describes an agent outside any fleet
	usageOff   bool        // agent.usage.file is off
	stateOff   bool        // director.state_file is off
	advertised *netip.Addr // the address of a name in gossip.advertise, once resolved; shared with reloads
	lookUp     LookUp      // for that name
}

// Log configures logging, which always goes to standard error.
type Log struct {
	// One of debug, info, warn or error. For `rhumb serve` the default is warn, which omits requests and successful reloads.
	Level string `mapstructure:"level" default:"info" reload:"live" case:"lower"`
	// Either text or json.
	Format string `mapstructure:"format" default:"text" case:"lower"`
}

// TLS is a PEM certificate and key. If both are empty, TLS is off.
type TLS struct {
	// PEM certificate.
	CertFile string `mapstructure:"cert_file"`
	// PEM private key.
	KeyFile string `mapstructure:"key_file"`
}

// ACME configures a TLS certificate that the daemon obtains and renews itself.
type ACME struct {
	// URL of the certificate authority's ACME directory. Setting it accepts the authority's terms of service.
	Directory string `mapstructure:"directory"`
	// The certificate's host names, only for a gateway outside a fleet. The authority must reach it under each, on port 443.
	Hosts []string `mapstructure:"hosts"`
	// Optional contact address of the account.
	Email string `mapstructure:"email"`
	// Certificate profile to order, such as Let's Encrypt's shortlived. By default the authority chooses.
	Profile string `mapstructure:"profile"`
	// Key ID for an authority that requires external account binding.
	EABKeyID string `mapstructure:"eab_key_id"`
	// File containing the HMAC key of that binding, in base64url.
	EABKeyFile string `mapstructure:"eab_key_file"`
	// File in which the daemon keeps its account, certificate and key. Each daemon needs its own. Required in a fleet;
	// otherwise acme.json in the state directory by default.
	StateFile string `mapstructure:"state_file" file:"output"`
}

// Admin configures the admin API.
type Admin struct {
	// Listen address. An address other than loopback requires a token and TLS.
	Listen string `mapstructure:"listen" default:"127.0.0.1:8088"`
	// File containing the bearer token. Without it, the daemon generates a token in the state directory, and requires that
	// for all but health checks and metrics once clients need keys.
	TokenFile string `mapstructure:"token_file" reload:"live"`
	// File containing a second token that can only read, for the dashboard and Prometheus. Requires `token_file`.
	ReadTokenFile string `mapstructure:"read_token_file" reload:"live"`
	// Enables HTTPS.
	TLS TLS `mapstructure:"tls" reload:"live"`
	// In a fleet, a second address that serves only `/metrics`. It uses the certificate of the gateway or redirector, and
	// requires the token of `read_token_file`.
	MetricsListen string `mapstructure:"metrics_listen" reload:"live"`
}

// Gossip configures fleet membership.
type Gossip struct {
	// Listen address for UDP and TCP.
	Bind string `mapstructure:"bind" default:"0.0.0.0:7946"`
	// Host and port that other members connect to. A name is resolved at startup, and `rhumb director` [follows it](../dns.md#directors-with-host-names). Required if `bind` is a wildcard.
	Advertise string `mapstructure:"advertise"`
	// Members to join, as host:port.
	Seeds []string `mapstructure:"seeds" reload:"live"`
	// Gossip addresses of directors that cannot connect to this agent. The agent opens a TLS stream to each
	// of them instead, and to any other director that it learns of from those.
	Links []string `mapstructure:"links" reload:"live"`
	// Required in a fleet. File of gossip keys, one per line. The first key encrypts. The daemon rewrites the file when keys are
	// rotated.
	KeyFile string `mapstructure:"key_file" reload:"live"`
	// Label on gossip packets, which keeps fleets that share a network apart.
	Label string `mapstructure:"label" default:"rhumb"`
	// Networks from which gossip is accepted. Empty allows all.
	Allow []netip.Prefix `mapstructure:"allow"`
	// Whether a member without state waits for the fleet's changes to keys and routes. If false, it goes on after 3 s,
	// and may accept revoked keys.
	RequireChanges bool `mapstructure:"require_changes" default:"true"`
}

// Fleet configures the daemon's identity.
type Fleet struct {
	// Required in a fleet, unless `issuer_ca_file` is set. The fleet's CA certificate.
	CAFile string `mapstructure:"ca_file"`
	// The CA certificates of an issuer such as cert-manager, which may certify regions and directors.
	IssuerCAFile string `mapstructure:"issuer_ca_file" reload:"live"`
	// Whether that issuer may also certify operators. Whoever can use it can then change the fleet's keys and routes.
	IssuerOperators bool `mapstructure:"issuer_operators"`
	// Required in a fleet. This member's certificate.
	CertFile string `mapstructure:"cert_file" reload:"live"`
	// Required in a fleet. This member's private key.
	KeyFile string `mapstructure:"key_file" reload:"live"`
	// List of revoked certificates. Setting it on one member is enough, because that member distributes the
	// list.
	RevokedFile string `mapstructure:"revoked_file" reload:"live"`
	// Private CAs that are trusted, besides the system's, for the TLS certificates of gateways and of the ACME server.
	GatewayCAFile string `mapstructure:"gateway_ca_file"`
}

// Roles returns the daemons that the file configures: agent, director or both.
func (c *Config) Roles() []string {
	var roles []string
	if c.Agent != nil {
		roles = append(roles, "agent")
	}
	if c.Director != nil {
		roles = append(roles, "director")
	}
	return roles
}
