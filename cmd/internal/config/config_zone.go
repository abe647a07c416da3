package config

import (
	"net/netip"
	"time"
)

// Zone is the DNS zone that directors serve. Name is normalized to lower case without a trailing
// dot.
type Zone struct {
	// Domain delegated to the directors.
	Name string `mapstructure:"name"`
	// SOA serial. Increase it with every zone change.
	Serial uint32 `mapstructure:"serial" reload:"live"`
	// The zone's name servers.
	NS []NameServer `mapstructure:"ns" reload:"live"`
	// Routed hosts, besides the apex. Each model has one by default; an entry with its `model` replaces that.
	Names []ServiceName `mapstructure:"names" reload:"live"`
	// Routing policies for `names`.
	Policies []Policy `mapstructure:"policies" reload:"live"`
	// Maximum TTL of routed answers, 0s to 60s.
	TTL time.Duration `mapstructure:"ttl" default:"5s" reload:"live"`
	// Records that are not routed.
	Static []Record `mapstructure:"static" reload:"live"`
	// Zone file in BIND format with more records that are not routed.
	File string `mapstructure:"file" reload:"live"`
	// Zone signing.
	DNSSEC DNSSEC `mapstructure:"dnssec" reload:"live"`
}

// DNSSEC configures zone signing.
type DNSSEC struct {
	// Directory with all of the zone's keys in BIND format. Enables signing.
	KeyDir string `mapstructure:"key_dir"`
	// Asks the parent to remove its DS records, before signing is turned off.
	Withdraw bool `mapstructure:"withdraw" default:"false"`
}

// NameServer is one of the zone's name servers.
type NameServer struct {
	// A label in the zone (ns1, ns2 and so on), or the full name of a host outside it.
	Name string `mapstructure:"name" case:"lower"`
	// The director's public addresses. Without them, a name outside the zone is looked up.
	Addresses []netip.Addr `mapstructure:"addresses"`
}

// ServiceName is a routed host in the zone.
type ServiceName struct {
	// One or more labels, relative to the zone, or `@` for the apex.
	Name string `mapstructure:"name" case:"lower"`
	// The model to route for. Empty uses the fleet's mix of models.
	Model string `mapstructure:"model"`
	// Routing policy, followed while regions have capacity. Empty routes by time to first token.
	Policy string `mapstructure:"policy"`
	// The only regions that may get the name's clients and serve their requests. Empty allows all.
	Only []string `mapstructure:"only"`
	// Geographies of the only regions that may get the name's clients and serve their requests. Empty allows all.
	Geographies []string `mapstructure:"geographies"`
	// Other host names or addresses that clients use for this name. Unlisted ones are bound like every name that allows the receiving region.
	CNAMEs []string `mapstructure:"cnames"`
	// Regions per A or AAAA answer, 1 (the default) to 4.
	Answers int `mapstructure:"answers"`
}

// Policy is a rule for choosing among regions and other policies.
type Policy struct {
	// Unique name.
	Name string `mapstructure:"name"`
	// One of latency (time to first token), geoproximity (network distance), geo, weighted or failover.
	Kind string `mapstructure:"kind" case:"lower"`
	// Targets, each a region or a policy.
	To []Choice `mapstructure:"to"`
	// For failover: fraction of clients sent to each standby target.
	Standby float64 `mapstructure:"standby"`
}

// Choice is a target of a policy: a region or another policy.
type Choice struct {
	// Target region.
	Region string `mapstructure:"region"`
	// Target policy.
	Policy string `mapstructure:"policy"`
	// For weighted: relative share.
	Weight int `mapstructure:"weight"`
	// For geoproximity: percentage by which the region appears nearer or, if negative, farther.
	Bias int `mapstructure:"bias"`
	// For geo: client locations. Empty matches the clients that no other target lists.
	Places []string `mapstructure:"places"`
	// For latency and geoproximity: penalty added to the RTT.
	Price time.Duration `mapstructure:"price"`
}

// Record is a static DNS record.
type Record struct {
	// Relative to the zone, or `@` for the apex.
	Name string `mapstructure:"name" case:"lower"`
	// Any record type, such as A, CAA, CNAME, MX or TXT.
	Type string `mapstructure:"type" case:"upper"`
	// Data in zone file syntax.
	Value string `mapstructure:"value"`
	// Optional TTL, 5s to 24h.
	TTL time.Duration `mapstructure:"ttl"`
}
