package config

import (
	"net/netip"
	"time"
)

// Zone is the DNS zone that the directors serve. Name is lower-case and without
// the trailing dot.
type Zone struct {
	Name   string        `mapstructure:"name"`
	Serial uint32        `mapstructure:"serial" reload:"live"` // of the SOA; raise it with every change, the same on all directors
	NS     []NameServer  `mapstructure:"ns" reload:"live"`
	Names  []ServiceName `mapstructure:"names" reload:"live"`
	// Policies are what names can send their clients by.
	Policies []Policy      `mapstructure:"policies" reload:"live"`
	TTL      time.Duration `mapstructure:"ttl" default:"20s" reload:"live"` // of routed answers at most, 5 s to 60 s
	Static   []Record      `mapstructure:"static" reload:"live"`
	DNSSEC   DNSSEC        `mapstructure:"dnssec" reload:"live"`
}

// DNSSEC signs the zone if there is a folder of keys.
type DNSSEC struct {
	KeyDir string `mapstructure:"key_dir"` // with all keys of the zone, in BIND's form
	// Withdraw asks the parent to remove its DS records, before the zone is left unsigned.
	Withdraw bool `mapstructure:"withdraw" default:"false"`
}

// NameServer is one of the zone's name servers, <name>.<zone>.
type NameServer struct {
	Name      string       `mapstructure:"name"` // ns1, ns2, …
	Addresses []netip.Addr `mapstructure:"addresses"`
}

// ServiceName is a host of the zone that is routed: for one model, or for the
// fleet's mix of models when Model is empty.
type ServiceName struct {
	Name  string `mapstructure:"name"` // "@" for the zone itself
	Model string `mapstructure:"model"`
	// Policy says where clients go while there is room; by distance without one.
	Policy string `mapstructure:"policy"`
	// Only lists the regions that clients are ever sent to; none listed: all.
	Only    []string `mapstructure:"only"`
	Answers int      `mapstructure:"answers"` // how many regions A and AAAA records name, 1 to 4; 0 is one
}

// Policy is a way to choose between regions and other policies.
type Policy struct {
	Name string   `mapstructure:"name"`
	Kind string   `mapstructure:"kind"` // latency, geoproximity, geo, weighted or failover
	To   []Choice `mapstructure:"to"`
	// Standby is which part of the clients each choice of a failover gets that waits for others.
	Standby float64 `mapstructure:"standby"`
}

// Choice is one of a policy's: a region, or another policy.
type Choice struct {
	Region string   `mapstructure:"region"`
	Policy string   `mapstructure:"policy"`
	Weight int      `mapstructure:"weight"` // of the kind weighted
	Bias   int      `mapstructure:"bias"`   // of geoproximity, in percent
	Places []string `mapstructure:"places"` // of geo; none listed: everywhere else
	// Price is how much further away it counts as, of latency and geoproximity.
	Price time.Duration `mapstructure:"price"`
}

// Record is a static record of the zone. Name is relative to the zone, "@" is
// the zone itself. TTL 0 means the record has none of its own.
type Record struct {
	Name  string        `mapstructure:"name"`
	Type  string        `mapstructure:"type"` // A, AAAA, CAA, CNAME, MX, SRV or TXT
	Value string        `mapstructure:"value"`
	TTL   time.Duration `mapstructure:"ttl"`
}
