package config

import (
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// Director holds the settings specific to directors.
type Director struct {
	// The authoritative name server.
	DNS DNS `mapstructure:"dns"`
	// The HTTP redirector.
	Redirect Redirect `mapstructure:"redirect"`
	// File that preserves the last good state across restarts, with the keys' counts and the usage totals beside it. Without
	// it, only the totals are kept, in the state directory. With off, which suits a read-only container, they are not.
	StateFile string `mapstructure:"state_file" file:"output"`
	// Log of plan inputs and decisions, for `rhumb explain --at` and `--replay`.
	Journal Journal `mapstructure:"journal"`
	// Hold-down: how long a recovered region gets no new clients while others have capacity. Doubles
	// with each further loss within ten minutes.
	Hold time.Duration `mapstructure:"hold" default:"15s" reload:"live"`
	// Largest fraction of a name's clients that new rules or settings may reroute without a warning in the log and the dashboard.
	Moves float64 `mapstructure:"moves" default:"0.25" reload:"live"`
	// How long the directors' rules and settings may differ before `rhumb status` names them.
	Rollout time.Duration `mapstructure:"rollout" default:"30s" reload:"live"`
	// Recursive name servers (IP:port) for endpoints that have only a host name. Default: those in
	// `/etc/resolv.conf`.
	Resolvers []string `mapstructure:"resolvers"`
	// Client geolocation.
	Geo Geo `mapstructure:"geo" reload:"live"`
	// Shadow mode: compare answers with an existing DNS service and serve no clients.
	Shadow Shadow `mapstructure:"shadow"`
}

// DNS configures the authoritative name server.
type DNS struct {
	// Listen addresses for UDP and TCP.
	Listen []string `mapstructure:"listen"`
	// Listen addresses for DNS over TLS (port 853), using the redirector's certificate.
	TLS []string `mapstructure:"tls"`
	// Serves DNS over HTTPS at the redirector's `/dns-query`.
	HTTPS bool `mapstructure:"https" default:"false"`
	// Serves the TXT record `_why.<zone>`, which explains the client's routing.
	Why bool `mapstructure:"why" default:"false" reload:"live"`
	// DNS cookie secret shared by all directors, plus a second secret during rotation. By default each
	// director has its own secret.
	CookieFile string `mapstructure:"cookie_file" reload:"live"`
	// TSIG keys for ACME challenge updates (RFC 2136).
	UpdateKeysFile string `mapstructure:"update_keys_file" reload:"live"`
	// Collector for dnstap query logs: `unix:/path` or `tcp:host:port`.
	Tap string `mapstructure:"tap"`
	// Networks whose queries carry a PROXY v2 header, as dnsdist sends.
	Proxies []netip.Prefix `mapstructure:"proxies" reload:"live"`
	// Rate limits on UDP responses, per resolver. A resolver whose address is verified by TCP or a DNS
	// cookie is exempt.
	Rate Rate `mapstructure:"rate" reload:"live"`
}

// Rate configures DNS response rate limiting.
type Rate struct {
	// Positive answers per second; 0 for no limit.
	Answers int `mapstructure:"answers" default:"500"`
	// Negative answers and errors per second; 0 for no limit.
	Denials int `mapstructure:"denials" default:"100"`
	// Every Nth excess response is truncated to force TCP; the rest are dropped.
	Slip int `mapstructure:"slip" default:"1"`
}

// Redirect configures the HTTP redirector.
type Redirect struct {
	// Listen addresses. Empty disables the redirector.
	Listen []string `mapstructure:"listen"`
	// Redirect target: `name` for `<region>.route.<zone>`, or `endpoint` for the region's own URL.
	Location string `mapstructure:"location" default:"name" reload:"live" case:"lower"`
	// Puts the API key, encrypted, in the redirect URL, because most clients drop it when redirected.
	Tickets bool `mapstructure:"tickets" default:"true" reload:"live"`
	// The gateways' scheme, for location `name`.
	Scheme string `mapstructure:"scheme" default:"https" reload:"live" case:"lower"`
	// The gateways' port, for location `name`. Defaults to the scheme's.
	Port int `mapstructure:"port" reload:"live"`
	// All redirectors' addresses, for `route.<zone>`. Defaults to the name servers'.
	Addresses []netip.Addr `mapstructure:"addresses" reload:"live"`
	// Enables HTTPS.
	TLS TLS `mapstructure:"tls" reload:"live"`
	// Enables HTTPS with an automatic certificate, in place of `tls`; see docs/certificates.md.
	ACME ACME `mapstructure:"acme"`
}

// Journal configures the log of plan inputs and decisions.
type Journal struct {
	// File to write. Empty disables the journal.
	Path string `mapstructure:"path"`
	// Maximum size.
	Size strict.Size `mapstructure:"size" default:"256MiB"`
}

// Geo configures how clients are located.
type Geo struct {
	// GeoIP database in MaxMind DB format. Addresses that it lacks are located by the built-in country
	// table.
	File string `mapstructure:"file"`
	// Several databases, in place of `file`. The first that locates an address decides.
	Files []string `mapstructure:"files"`
	// Locations of known networks, each by country, cloud region or coordinates.
	Overrides []Override `mapstructure:"overrides"`
	// Corrects locations using the RTTs that agents measure.
	Correct bool `mapstructure:"correct" default:"true"`
}

// Override sets the location of a client network.
type Override struct {
	// Client network, no longer than /24 or /48. Of nested networks, the most specific decides.
	CIDR netip.Prefix `mapstructure:"cidr"`
	// ISO 3166-1 alpha-2 code.
	Country string `mapstructure:"country" case:"upper"`
	// Cloud region, such as aws/us-east-1.
	Location string `mapstructure:"location" case:"lower"`
	// Degrees north.
	Lat float64 `mapstructure:"lat"`
	// Degrees east.
	Lon float64 `mapstructure:"lon"`
}

// Shadow configures shadow mode, in which a director only compares its answers with an existing DNS
// service.
type Shadow struct {
	// The name that clients currently look up.
	Name string `mapstructure:"name"`
	// Name servers or resolvers to query, as IP:port.
	Servers []string `mapstructure:"servers"`
	// Label in the zone that will replace `name`.
	Host string `mapstructure:"host" default:"@" case:"lower"`
	// Duration of one round of queries, 2m to 24h.
	Every time.Duration `mapstructure:"every" default:"5m"`
	// Regions whose current addresses differ from their agents' endpoints.
	Regions []ShadowRegion `mapstructure:"regions"`
}

// ShadowRegion lists a region's addresses in the existing DNS service.
type ShadowRegion struct {
	// Region name.
	Name string `mapstructure:"name"`
	// The region's addresses in the existing service.
	Addresses []netip.Addr `mapstructure:"addresses"`
}
