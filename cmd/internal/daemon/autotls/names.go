package autotls

import (
	"crypto/x509"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/acme"
)

// Names are the names of a member's certificate. Each member has one that no other has, because Let's Encrypt issues
// only five certificates a week for the same set of names.
type Names struct {
	Hosts []string

	zone string // empty if no directors can prove the names
	own  string // the member's own name, at which hosts outside the zone are proved
}

// GatewayNames returns the names of a region's gateways. hosts are further names under which clients reach them.
func GatewayNames(zone, region string, hosts ...string) Names {
	n := Names{zone: zone, own: region + ".region." + zone}
	n.Hosts = []string{n.own, region + ".route." + zone, zone, "*." + zone}
	for _, host := range hosts {
		_, parent, _ := strings.Cut(host, ".")
		if parent != zone && !slices.Contains(n.Hosts, host) { // Let's Encrypt refuses names that the wildcard covers
			n.Hosts = append(n.Hosts, host)
		}
	}
	return n
}

// LoneNames returns the names of a gateway outside any fleet.
func LoneNames(hosts []string) Names { return Names{Hosts: hosts} }

// RedirectorNames returns the names of a director's redirector and DNS over TLS.
func RedirectorNames(zone, director string) Names {
	own := director + "." + zone
	return Names{Hosts: slices.Compact([]string{own, "route." + zone}), zone: zone, own: own}
}

func (n Names) coveredBy(leaf *x509.Certificate) bool {
	return !slices.ContainsFunc(n.Hosts, func(host string) bool { return !slices.Contains(leaf.DNSNames, host) })
}

// recordName returns the name of the TXT record that proves a host. A host outside the zone needs a CNAME to it.
func (n Names) recordName(host string) string {
	if !strings.HasSuffix("."+host, "."+n.zone) {
		host = n.own
	}
	return acme.Label + "." + host
}
