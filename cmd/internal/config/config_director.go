package config

import (
	"net/netip"
	"time"
)

// Director is what only a director needs.
type Director struct {
	DNS      DNS      `mapstructure:"dns"`
	Redirect Redirect `mapstructure:"redirect"`
	// StateFile keeps the last good state over a restart; empty keeps none.
	StateFile string `mapstructure:"state_file"`
	// Journal keeps what plans were made from, so that decisions can be made again.
	Journal Journal `mapstructure:"journal"`
	// Hold is how long a region that was lost gets no new clients after its return, while
	// others have room; it doubles with each further loss within ten minutes.
	Hold time.Duration `mapstructure:"hold" default:"15s" reload:"live"`
	// Moves is which part of all people a reload may answer otherwise, by any name of the zone.
	Moves float64 `mapstructure:"moves" default:"0.25" reload:"live"`
	// Rollout is for how long one director answers by a changed configuration before the others do.
	Rollout time.Duration `mapstructure:"rollout" default:"30s" reload:"live"`
	Geo     Geo           `mapstructure:"geo" reload:"live"`
	Shadow  Shadow        `mapstructure:"shadow"`
}

// DNS is the authoritative name server, UDP and TCP on each address.
type DNS struct {
	Listen []string `mapstructure:"listen"`
	// TLS are addresses for DNS over TLS (port 853), with the redirector's certificate, and HTTPS
	// has the redirector answer queries at /dns-query.
	TLS   []string `mapstructure:"tls"`
	HTTPS bool     `mapstructure:"https" default:"false"`
	// Why serves _why.<zone> TXT, which tells an asker how it is routed.
	Why bool `mapstructure:"why" default:"false" reload:"live"`
	// CookieFile holds the secret by which all directors know resolvers again, and while
	// it is replaced a second one; without it each director has its own.
	CookieFile string `mapstructure:"cookie_file" reload:"live"`
	// UpdateKeysFile holds the keys of clients that set records for certificates (RFC 2136).
	UpdateKeysFile string `mapstructure:"update_keys_file" reload:"live"`
	// Tap is a collector of dnstap, unix:/path or tcp:host:port, that is told of all queries.
	Tap string `mapstructure:"tap"`
	// Proxies are networks whose queries begin with a PROXY header of version 2, as dnsdist
	// sends it.
	Proxies []netip.Prefix `mapstructure:"proxies" reload:"live"`
	Rate    Rate           `mapstructure:"rate" reload:"live"`
}

// Rate is how many replies a second one resolver gets over UDP until it shows by TCP or a
// cookie that its address is its own; 0 has no limit.
type Rate struct {
	Answers int `mapstructure:"answers" default:"500"`
	Denials int `mapstructure:"denials" default:"100"` // and errors
	// Slip: each how many-th reply over it says to ask by TCP, while the others are not sent.
	Slip int `mapstructure:"slip" default:"1"`
}

// Redirect is the HTTP redirector; without an address there is none.
type Redirect struct {
	Listen []string `mapstructure:"listen"`
	// Location is "name" for <region>.route.<zone>, or "endpoint" for the
	// region's own address.
	Location string `mapstructure:"location" default:"name" reload:"live"`
	// Tickets carries Bearer keys across redirects, on which most clients drop them.
	Tickets bool `mapstructure:"tickets" default:"true" reload:"live"`
	// Scheme and Port are those of the regions' gateways in <region>.route.<zone>;
	// port 0 is the scheme's own.
	Scheme string `mapstructure:"scheme" default:"https" reload:"live"`
	Port   int    `mapstructure:"port" reload:"live"`
	// Addresses are those of all directors' redirectors, for route.<zone>. Empty
	// means those of the zone's name servers.
	Addresses []netip.Addr `mapstructure:"addresses" reload:"live"`
	TLS       TLS          `mapstructure:"tls" reload:"live"`
}

// Journal is where a director keeps what its plans were made from; nowhere without a path.
type Journal struct {
	Path string `mapstructure:"path"`
	Size Size   `mapstructure:"size" default:"256MiB"`
}

// Geo says where clients are: by the built-in table without a File, and if Correct by round trips, too.
type Geo struct {
	File      string     `mapstructure:"file"`
	Overrides []Override `mapstructure:"overrides"`
	Correct   bool       `mapstructure:"correct" default:"true"`
}

// Override places a client network: in a country, where a cloud provider has a region, or at Lat
// and Lon (degrees).
type Override struct {
	CIDR     netip.Prefix `mapstructure:"cidr"`
	Country  string       `mapstructure:"country"`  // ISO 3166-1 alpha-2
	Location string       `mapstructure:"location"` // like aws/us-east-1
	Lat      float64      `mapstructure:"lat"`
	Lon      float64      `mapstructure:"lon"`
}

// Shadow has a director answer nobody, and compare itself with what DNS answers today for Name.
type Shadow struct {
	Name    string   `mapstructure:"name"`
	Servers []string `mapstructure:"servers"` // ADDRESS:PORT of name servers or resolvers to ask
	// Host is the host of the zone that is to take the place of Name.
	Host string `mapstructure:"host" default:"@"`
	// Every is how long it takes to ask for all clients once.
	Every time.Duration `mapstructure:"every" default:"5m"`
	// Regions have other addresses today than their agents say.
	Regions []Reached `mapstructure:"regions"`
}

// Reached is by which addresses a region is reached today.
type Reached struct {
	Name      string       `mapstructure:"name"`
	Addresses []netip.Addr `mapstructure:"addresses"`
}
