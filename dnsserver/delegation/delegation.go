// Package delegation finds out whether the world reaches a zone: it asks the parent zone's name servers
// and each of the zone's own, and says what is missing or wrong and what to do. What it hears is
// gathered first; what that means is decided without asking.
package delegation

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Options say what is checked, and from where.
type Options struct {
	// Zone is the domain that is delegated.
	Zone string
	// Servers are the zone's name servers as its configuration has them. Without, those are
	// believed that the zone itself names.
	Servers []Server
	// Parents are the parent zone's name servers; without, they are asked for.
	Parents []netip.AddrPort
	// Resolver is who is asked for what lies elsewhere.
	Resolver netip.AddrPort
	// Regions are the zone's regions, whose certificates are looked at.
	Regions []Region
	// Dial opens connections; nil opens real ones.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Now is the clock that others are held against; nil is the system's.
	Now func() time.Time
}

// Server is a name server by its absolute name.
type Server struct {
	Name  string
	Addrs []netip.Addr
}

// Grade says how bad a finding is.
type Grade string

// The grades. A warning is what works and can be better, or what could not be looked at.
const (
	OK      Grade = "ok"
	Warning Grade = "warning"
	Wrong   Grade = "error"
)

// Finding is one thing that was found out.
type Finding struct {
	Grade Grade  `json:"grade"`
	What  string `json:"what"`
	Do    string `json:"do,omitempty"`
	// Records are to be entered or removed at the parent, as Do says.
	Records []string `json:"records,omitempty"`
}

// Report is all that was found out of a zone.
type Report struct {
	Zone     string    `json:"zone"`
	Findings []Finding `json:"findings"`
}

// Errors counts what is wrong.
func (r *Report) Errors() (n int) {
	for _, f := range r.Findings {
		if f.Grade == Wrong {
			n++
		}
	}
	return n
}

// String is a line for each finding, and below it what to do.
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

// Check asks all there is to ask and judges it. Its error is one of the options, or the end of ctx.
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
	a := &asker{dial: o.Dial, resolver: o.Resolver}
	heard := a.gather(ctx, &o)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return &Report{Zone: strings.TrimSuffix(o.Zone, "."), Findings: heard.judge(o.Now())}, nil
}
