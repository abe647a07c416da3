// Package resolver is a DNS stub resolver (RFC 1034, section 5.3.1) that queries the servers in
// resolv.conf. Discovery needs TTLs and must distinguish negative answers from failures. Go's
// resolver hides TTLs and does not always make that distinction.
package resolver

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/miekg/dns"
)

// Type is a DNS record type.
type Type uint16

// Record types used for discovery.
const (
	A    = Type(dns.TypeA)
	AAAA = Type(dns.TypeAAAA)
	SRV  = Type(dns.TypeSRV)
)

// String returns the name of the record type, such as "SRV".
func (t Type) String() string { return dns.Type(t).String() }

// Answer is the result of a lookup. A negative answer has no Addrs or Targets.
type Answer struct {
	Addrs   []netip.Addr // from A or AAAA records
	Targets []Target     // from SRV records
	// TTL is the smallest TTL of the records used, or the negative TTL (RFC
	// 2308).
	TTL time.Duration
}

// Target is the target of an SRV record (RFC 2782).
type Target struct {
	Name             string // fully qualified, with a trailing dot
	Port             uint16
	Priority, Weight uint16
	// Addrs come from the additional section, and may be incomplete or absent.
	Addrs []netip.Addr
}

// Options configure a [Resolver]. Start with [DefaultOptions].
type Options struct {
	// Config and Hosts are the paths of resolv.conf and the hosts file. They are
	// read on every lookup, so changes need no restart. A missing file counts as
	// empty.
	Config, Hosts string
	// Servers (IP:port), if set, replace those in Config.
	Servers []string
	// Dial opens connections to servers.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// DefaultOptions uses the system's resolv.conf and hosts file.
func DefaultOptions() Options {
	return Options{Config: "/etc/resolv.conf", Hosts: "/etc/hosts", Dial: new(net.Dialer).DialContext}
}

// hostsTTL is the TTL of answers from the hosts file. Rereading it is cheap,
// and edits should take effect quickly.
const hostsTTL = 5 * time.Second

// Resolver is a stub resolver without a cache. It is safe for concurrent use.
type Resolver struct{ opts Options }

// New returns a resolver with the given options.
func New(o Options) *Resolver { return &Resolver{o} }

// Lookup returns the records of type t for name. A name without a trailing dot
// is also tried in the search domains. The search stops at the first name that
// exists, even without records of type t, so that A and AAAA results never come
// from different domains.
//
// A negative answer is not an error. A timeout, server failure, refusal or malformed response is an
// error and ends the search, because the name may exist in the domain that failed.
func (r *Resolver) Lookup(ctx context.Context, name string, t Type) (Answer, error) {
	if !isName(name) {
		return Answer{}, fmt.Errorf("look up %q: invalid domain name", name)
	}
	if a, ok := r.lookupHosts(name, t); ok {
		return a, nil
	}
	text, _ := os.ReadFile(r.opts.Config) // without the file the server is localhost, as resolv.conf(5) specifies
	c := parseConfig(string(text))
	if len(r.opts.Servers) > 0 {
		c.servers = r.opts.Servers
	}
	var none Answer
	for i, full := range c.candidates(name) {
		a, exists, err := r.queryServers(ctx, &c, full, t)
		if err != nil {
			return Answer{}, fmt.Errorf("look up %s %s: %w", full, t, err)
		}
		if exists {
			return a, nil
		}
		if i == 0 || a.TTL < none.TTL {
			none = a
		}
	}
	return none, nil
}

// lookupHosts answers from the hosts file. A name listed there is not looked up
// in DNS, even for the other address family.
func (r *Resolver) lookupHosts(name string, t Type) (Answer, bool) {
	if t == SRV {
		return Answer{}, false
	}
	all := hosts(r.opts.Hosts, name)
	a := Answer{TTL: hostsTTL}
	for _, x := range all {
		if x.Is4() == (t == A) {
			a.Addrs = append(a.Addrs, x)
		}
	}
	return a, len(all) > 0
}

// queryServers tries each server in turn for a fully qualified name, for the
// configured number of attempts. exists reports whether the name exists.
func (r *Resolver) queryServers(ctx context.Context, c *config, name string, t Type) (a Answer, exists bool, err error) {
	for range c.attempts {
		for _, server := range c.servers {
			var reply *dns.Msg
			if reply, err = r.exchange(ctx, c, server, name, t); err == nil {
				a, exists, err = parseReply(reply, t)
			}
			if err == nil {
				return a, exists, nil
			}
			err = fmt.Errorf("server %s: %w", server, err)
			if ctx.Err() != nil {
				return Answer{}, false, err
			}
		}
	}
	return Answer{}, false, err
}
