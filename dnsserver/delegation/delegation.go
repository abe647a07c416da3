// Package delegation checks that a zone is correctly delegated and reachable. It first queries the
// name servers of the zone and its parent, then evaluates the responses without further I/O and
// reports each problem with a remedy.
package delegation

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Options configures Check.
type Options struct {
	// Zone is the domain that is delegated.
	Zone string
	// Servers are the zone's configured name servers. If empty, the zone's own NS records are used.
	Servers []Server
	// Parents are the parent zone's name servers. If empty, they are looked up.
	Parents []netip.AddrPort
	// Resolver is the recursive resolver for names outside the zone.
	Resolver netip.AddrPort
	// Regions are the regions whose TLS certificates are checked.
	Regions []Region
	// Roots verifies those certificates. Nil uses the system's roots.
	Roots *x509.CertPool
	// Dial opens connections. Nil uses net.Dialer.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Now is the reference clock for skew and expiry checks. Nil means time.Now.
	Now func() time.Time
}

// Server is a name server. Name is absolute.
type Server struct {
	Name  string
	Addrs []netip.Addr
}

// Grade is the severity of a finding.
type Grade string

// Severities. A warning means that something works but could be improved, or could not be checked.
const (
	OK      Grade = "ok"
	Warning Grade = "warning"
	Wrong   Grade = "error"
)

// Finding is the result of one check: What describes it and Do gives the remedy.
type Finding struct {
	Grade Grade  `json:"grade"`
	What  string `json:"what"`
	Do    string `json:"do,omitempty"`
	// Records are the records to add or remove at the parent, as described by Do.
	Records []string `json:"records,omitempty"`
}

// Report lists the findings for a zone.
type Report struct {
	Zone     string    `json:"zone"`
	Findings []Finding `json:"findings"`
}

// Errors returns the number of findings with grade [Wrong], which means an error.
func (r *Report) Errors() (n int) {
	for _, f := range r.Findings {
		if f.Grade == Wrong {
			n++
		}
	}
	return n
}

// String formats each finding on one line, followed by its remedy.
func (r *Report) String() string {
	var b strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintf(&b, "%-8s %s\n", f.Grade, f.What)
		if f.Do != "" {
			fmt.Fprintf(&b, "         → %s\n", f.Do)
		}
		for _, record := range f.Records {
			fmt.Fprintf(&b, "           %s\n", record)
		}
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Check runs all checks. It returns an error only if the options are invalid or ctx is canceled.
func Check(ctx context.Context, o Options) (*Report, error) {
	if _, ok := dns.IsDomainName(o.Zone); !ok || strings.Trim(o.Zone, ".") == "" {
		return nil, fmt.Errorf("%q is not a valid zone name; use a domain such as inference.example.com", o.Zone)
	}
	o.Zone = dns.CanonicalName(o.Zone)
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	cl := &dnsClient{dial: o.Dial, resolver: o.Resolver}
	observed := cl.gather(ctx, &o)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return &Report{Zone: strings.TrimSuffix(o.Zone, "."), Findings: observed.evaluate(o.Now())}, nil
}
