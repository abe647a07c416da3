// Package config reads the one YAML file that configures an agent or a
// director. It is strict: an unknown key, a wrong unit, a duplicate or an
// impossible value is a [Problem] that names file, line and key and says what
// to do, and all problems of a file are reported at once.
//
// A setting's value comes from, in rising order: its default (the tag beside
// the field below), the file, the environment variable RHUMB_SECTION_KEY, the
// flag --set section.key=value. A field with the tag reload:"live" can change while
// a daemon runs, all others by a restart. Names that a user chooses (models, regions,
// hosts) are values of list items, never map keys. This is the only package that
// uses viper; package strict below it reads the YAML.
package config

import (
	"net/netip"
)

// Config is one file's settings, checked and with defaults filled in. It is
// plain data.
type Config struct {
	Log    Log    `mapstructure:"log"`
	Admin  Admin  `mapstructure:"admin"`
	Gossip Gossip `mapstructure:"gossip"`
	Fleet  Fleet  `mapstructure:"fleet"`
	Zone   Zone   `mapstructure:"zone"`
	// TrustedProxies are the networks whose X-Forwarded-For is believed. Empty
	// believes nobody: a client could otherwise choose its own place.
	TrustedProxies []netip.Prefix `mapstructure:"trusted_proxies" reload:"live"`
	// Director is nil unless the file has a director section.
	Director *Director `mapstructure:"director"`
	// Agent is nil unless the file has an agent section.
	Agent *Agent `mapstructure:"agent"`
}

// Log says how a daemon logs; it always writes to standard error.
type Log struct {
	Level  string `mapstructure:"level" default:"info" reload:"live"` // debug, info, warn or error
	Format string `mapstructure:"format" default:"text"`              // text or json
}

// TLS names a certificate and its key, both PEM. Both empty means no TLS.
type TLS struct {
	CertFile string `mapstructure:"cert_file"`
	KeyFile  string `mapstructure:"key_file"`
}

// Admin is the daemon's own API with /metrics and /healthz. Beyond loopback it
// needs both a token and TLS.
type Admin struct {
	Listen    string `mapstructure:"listen" default:"127.0.0.1:8088"`
	TokenFile string `mapstructure:"token_file" reload:"live"`
	TLS       TLS    `mapstructure:"tls" reload:"live"`
}

// Gossip is the daemon's place in the fleet's gossip.
type Gossip struct {
	Bind string `mapstructure:"bind" default:"0.0.0.0:7946"` // UDP and TCP
	// Advertise is the IP:port that others are told; empty is Bind, which then must
	// name an address.
	Advertise string   `mapstructure:"advertise"`
	Seeds     []string `mapstructure:"seeds"` // host:port of members to join by
	// Links are directors that can't reach this agent, host:port of their gossip: it opens a TLS
	// stream to each.
	Links []string `mapstructure:"links"`
	// KeyFile holds the fleet's gossip keys, one a line; the first encrypts. The daemon
	// writes it when directors change the keys.
	KeyFile string `mapstructure:"key_file" reload:"live"`
	Label   string `mapstructure:"label" default:"rhumb"` // keeps fleets apart that share a network
	// Allow are the networks in which members are; empty is any. All others are dropped
	// unread.
	Allow []netip.Prefix `mapstructure:"allow"`
}

// Fleet is the daemon's identity: the fleet's public certificate and a
// certificate and key of its own.
type Fleet struct {
	CAFile   string `mapstructure:"ca_file"`
	CertFile string `mapstructure:"cert_file" reload:"live"`
	KeyFile  string `mapstructure:"key_file" reload:"live"`
	// RevokedFile lists certificates that are not believed any more. One member that has it is
	// enough: it tells the others.
	RevokedFile string `mapstructure:"revoked_file" reload:"live"`
}

// Roles names the daemons that the file configures: agent, director or both.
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
