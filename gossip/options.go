package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// KeySize is the size of a gossip key in bytes.
const KeySize = ring.Size

// Role is what a member is.
type Role string

// The roles of members, and any of them in an [Audience]. A member whose role
// is of a newer version has the role "unknown".
const (
	RoleAgent    Role = "agent"
	RoleDirector Role = "director"
	AnyRole      Role = ""
)

// Received is a record of any kind but STATUS whose signature and signer were
// checked. It is shared: readers must not change it.
type Received struct {
	Body *wire.Body
	From *fleet.Cert
	// Heard is by this member's clock, made earlier by the relay's age if the
	// record did not come directly.
	Heard time.Time
}

// Impairment is what a link suffers, for demos and drills.
type Impairment = sockets.Impairment

// Options configure a Node. Start from DefaultOptions.
type Options struct {
	// Name is this process's name in the fleet, under which it signs: the name of
	// the certificate, or that, a slash and more ("eu-west/agent-1").
	Name string
	// Identity signs this member's records; its role says whether this is an
	// agent or a director, and of which region.
	Identity *fleet.Identity
	// Roots are the fleet certificates to trust.
	Roots *fleet.Roots

	// Bind is where to listen, TCP and UDP; port 0 takes a free one.
	Bind netip.AddrPort
	// Advertise is what other members connect to; zero is the address bound,
	// which then must not be unspecified. With port 0 the bound port is taken.
	Advertise netip.AddrPort
	// Seeds gives members to join, as "host:port"; names are looked up again and
	// again. Nil is none: this member waits to be joined.
	Seeds func() []string

	// Links are directors, as "host:port" of their gossip, to which this agent opens a TLS stream
	// each and keeps it, since they can't reach the agent: it is no member to them then. Its Seeds
	// are agents of its region, if any.
	Links []string

	// Keys are the shared gossip keys of 32 bytes: the first encrypts, all decrypt. They
	// are what this member starts with; see [Node.Keys].
	Keys [][]byte
	// AllowPlaintext must be set to run without a key. Then anybody who reaches
	// the port is a member (though still unable to sign).
	AllowPlaintext bool
	// SaveKeys writes the keys to where the next process will have them from, whole or not
	// at all, since they change while this one runs. Nil: they are kept otherwise.
	SaveKeys func(ring.Ring) error
	// Allowed are the networks in which members are; empty is any. Packets and streams from
	// elsewhere are dropped before anything in them is looked at.
	Allowed []netip.Prefix
	// Revoked are lists of revoked certificates, as [Node.Revoke] takes them.
	Revoked [][]byte
	// Label separates fleets that share a network; at most 255 bytes.
	Label string

	// Epochs keeps the epoch over restarts. Nil keeps it in memory: after a
	// restart this member is ignored until it has met its own last record, which
	// the first to hear of it sends back.
	Epochs EpochStore
	// Memory is what an earlier process of this member knew; see [Node.Memory].
	Memory Memory
	// Forget is how long a status that is not renewed is kept.
	Forget time.Duration

	// Transport replaces the sockets, for tests. Bind, Advertise and Impair must
	// then be zero.
	Transport memberlist.NodeAwareTransport
	// Impair worsens the link to and from an address, if set. It is asked for
	// each packet and connection and must not block.
	Impair func(peer netip.Addr) Impairment

	// OnRecord is given records of other kinds than STATUS, in the order of their
	// arrival, one at a time. Agents are given only spill rows of their own
	// region, and loads of pods only agents, of theirs. While it runs, up to 256 more wait; beyond that they are dropped and
	// counted.
	OnRecord func(Received)
	// Now is the clock; nil is time.Now.
	Now func() time.Time
	// Logger is where the node logs; nil discards.
	Logger *slog.Logger
	// Registry takes the metrics; nil keeps them to itself.
	Registry *prometheus.Registry
}

// DefaultOptions are the defaults: everything but name, identity, roots, bind
// and keys.
//
// Forget is 7 days: longer than any outage in which a director should keep
// answering with what it last knew (a long weekend and the working day after),
// shorter than the memory of the people who took a region away.
func DefaultOptions() Options {
	return Options{Forget: 7 * 24 * time.Hour}
}

// StaticSeeds is the Seeds of a fixed list.
func StaticSeeds(addrs ...string) func() []string {
	return func() []string { return addrs }
}

// check reports what would make a member that nobody can hear or believe.
func (o *Options) check(now time.Time) error {
	if o.Identity == nil || o.Roots == nil {
		return errors.New("an identity and the fleet CA certificate are required")
	}
	cert := o.Identity.Cert
	if cert.Role != fleet.RoleRegion && cert.Role != fleet.RoleDirector {
		return fmt.Errorf("certificate has role %s; gossip members need a region or director certificate", cert.Role)
	}
	if _, err := o.Roots.Verify(cert.DER, now); err != nil {
		return err
	}
	if !cert.Owns(o.Name) {
		return fmt.Errorf("name %q is not covered by the certificate: must be %q or start with %q", o.Name, cert.Name, cert.Name+"/")
	}
	if len(o.Links) > 0 && cert.Role != fleet.RoleRegion {
		return errors.New("gossip.links is only valid for agents; directors use gossip.seeds")
	}
	if o.Forget <= 0 {
		return fmt.Errorf("status retention (Forget) must be positive, got %v", o.Forget)
	}
	if len(o.Label) > memberlist.LabelMaxSize {
		return fmt.Errorf("gossip label is %d bytes, at most %d allowed", len(o.Label), memberlist.LabelMaxSize)
	}
	if len(o.Keys) == 0 && !o.AllowPlaintext {
		return errors.New("no gossip key configured; generate one with rhumb keygen gossip and set gossip.key_file on every member")
	}
	for i, k := range o.Keys {
		if len(k) != KeySize {
			return fmt.Errorf("gossip key %d has %d bytes, want %d", i+1, len(k), KeySize)
		}
	}
	if len(o.Keys) > 0 {
		if err := ringOf(o.Keys).Check(); err != nil {
			return err
		}
	}
	if o.Transport != nil {
		if o.Bind.IsValid() || o.Advertise.IsValid() || o.Impair != nil {
			return errors.New("a custom transport cannot be combined with Bind, Advertise or Impair")
		}
		return nil
	}
	if !o.Bind.IsValid() {
		return errors.New("a bind address is required (gossip.bind)")
	}
	if a := o.Advertise.Addr(); o.Bind.Addr().IsUnspecified() && (!a.IsValid() || a.IsUnspecified()) {
		return fmt.Errorf("peers cannot connect to the wildcard bind address %s; set gossip.advertise", o.Bind)
	}
	return nil
}

// Fixed names, in words, what differs in other options that a running member can't
// change over to: all of them that is plain data. Functions and what keeps state
// (Seeds, Epochs, Memory, Transport, Impair, OnRecord, Now, Logger, Registry) are not
// compared.
func (o *Options) Fixed(other *Options) []string {
	var names []string
	for _, x := range []struct {
		name    string
		differs bool
	}{
		{"the member name", o.Name != other.Name},
		{"the certificate's role or name", !sameHolder(o.Identity, other.Identity)},
		{"the fleet CA certificate", !o.Roots.Equal(other.Roots)},
		{"the gossip addresses", o.Bind != other.Bind || o.Advertise != other.Advertise},
		{"gossip encryption", len(o.Keys) == 0 != (len(other.Keys) == 0) || o.AllowPlaintext != other.AllowPlaintext},
		{"gossip.links", !slices.Equal(o.Links, other.Links)},
		{"gossip.allow", !slices.Equal(o.Allowed, other.Allowed)},
		{"the gossip label", o.Label != other.Label},
		{"the status retention period", o.Forget != other.Forget},
	} {
		if x.differs {
			names = append(names, x.name)
		}
	}
	return names
}

func sameHolder(a, b *fleet.Identity) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Cert.Role == b.Cert.Role && a.Cert.Name == b.Cert.Name
}

// role is the member's role by its certificate.
func (o *Options) role() Role {
	return roleOf(o.Identity.Cert)
}

// roleOf is what a certificate's holder is as a member. Operators are none.
func roleOf(c *fleet.Cert) Role {
	switch c.Role {
	case fleet.RoleRegion:
		return RoleAgent
	case fleet.RoleDirector:
		return RoleDirector
	default:
		return Role(c.Role)
	}
}

// signs is the role of the certificates by which such members sign.
func (r Role) signs() fleet.Role {
	if r == RoleDirector {
		return fleet.RoleDirector
	}
	return fleet.RoleRegion
}

// region is the agent's region, empty for a director.
func (o *Options) region() regions.ID {
	if o.role() == RoleAgent {
		return regions.ID(o.Identity.Cert.Name)
	}
	return ""
}
