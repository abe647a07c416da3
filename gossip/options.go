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
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Role distinguishes agents from directors.
type Role string

// Member roles. AnyRole matches all of them in an [Audience]. Roles introduced by newer
// versions are reported as "unknown".
const (
	RoleAgent    Role = "agent"
	RoleDirector Role = "director"
	AnyRole      Role = ""
)

// Received is a verified record passed to [Options.OnRecord]. It must not be modified.
type Received struct {
	Body *wire.Body
	From *fleet.Cert
	// Heard is the local time of receipt, minus the reported age if the record was relayed.
	Heard time.Time
}

// Options configure a Node. Start from DefaultOptions.
type Options struct {
	// Name is the unique member name. It must be the certificate's name, optionally followed by a
	// slash and a suffix ("eu-west/agent-1").
	Name string
	// Identity signs this member's records and determines its role and region.
	Identity *fleet.Identity
	// Roots are the trusted fleet CA certificates.
	Roots *fleet.Roots

	// Bind is the TCP and UDP listen address. Port 0 picks a free port.
	Bind netip.AddrPort
	// Advertise is the address that peers connect to. It defaults to Bind, which must then not be
	// a wildcard. Port 0 means the bound port.
	Advertise netip.AddrPort
	// Seeds returns the members to join as "host:port". Names are re-resolved periodically. If
	// nil, the node waits to be joined.
	Seeds func() []string

	// Links are the gossip addresses ("host:port") of directors that cannot reach this agent. The
	// agent keeps a TLS stream open to each instead of joining their memberlist. Seeds should then
	// list only agents of the same region.
	Links []string

	// Keys are the initial 32-byte gossip keys. The first encrypts and all decrypt. See
	// [Node.Keys] for the current set.
	Keys [][]byte
	// AllowPlaintext must be set to run without a key. Anyone who can reach the port can then take
	// part in gossip, but still cannot sign records.
	AllowPlaintext bool
	// SaveKeys, if set, persists the keyring when it changes. It must write atomically.
	SaveKeys func(ring.Ring) error
	// KeysReadOnly says that SaveKeys is known to fail, as with a Kubernetes Secret. A rotation then has
	// to change the key file, which a director follows; see [Node.SetKeys].
	KeysReadOnly bool
	// Allowed restricts peers to these networks; empty allows all. Other traffic is dropped before
	// it is parsed.
	Allowed []netip.Prefix
	// Revoked are revocation lists in the form accepted by [Node.Revoke].
	Revoked [][]byte
	// Label separates fleets that share a network; at most 255 bytes.
	Label string

	// Epochs persists the epoch, the restart counter that orders this member's
	// records. If it is nil, peers ignore this member after a restart until one
	// of them sends back the member's last record, from which the member recovers
	// its epoch.
	Epochs EpochStore
	// EpochFromClock derives the epoch from the time if none was saved. Otherwise such a member cannot return after Forget, when
	// its peers still have the mark of its last record, but no longer the record.
	EpochFromClock bool
	// Memory is the state persisted before a restart; see [Node.Memory].
	Memory Memory
	// ChangesFile, if set, keeps the operators' changes to keys and routes across restarts; see [Node.ChangeSet].
	ChangesFile string
	// RequireChanges makes a member that finds no such file wait for the fleet's changes; see [Node.ChangesMissing].
	RequireChanges bool
	// StageFile, if set, may hold the word "new" for a fleet that has never run, and so has no changes to wait for. The member
	// replaces that word once it has the fleet's changes.
	StageFile string
	// Forget is how long a status is retained after its last update.
	Forget time.Duration

	// Transport replaces the sockets, for tests. Bind, Advertise and Impair must
	// then be zero.
	Transport Transport
	// Impair, if set, returns the faults to simulate for a peer. It is called for each packet and
	// connection and must not block.
	Impair func(peer netip.Addr) sockets.Impairment

	// OnRecord is called serially, in arrival order, with verified records that
	// the node does not consume itself. Agents receive spillover targets and pod
	// loads only for their own region; directors receive no pod loads. Up to 256
	// records are queued; the rest are dropped and counted.
	OnRecord func(Received)
	// OnChallenges is set on directors. It receives the records that a member has passed to
	// [Node.PresentChallenges] at the given time, and returns an error to refuse them. It must not block.
	OnChallenges func(from *fleet.Cert, member string, all []DNSChallenge, at time.Time) error
	// Ledger, if set, exchanges the counts for fleet-wide limits with the ledgers of other members. It
	// must have been created with Name.
	Ledger *quota.Ledger
	// Months is like Ledger for monthly limits.
	Months *quota.Ledger
	// Now defaults to time.Now.
	Now func() time.Time
	// Logger receives the node's logs. If nil, they are discarded.
	Logger *slog.Logger
	// Registry receives the node's metrics. If nil, they are not exported.
	Registry *prometheus.Registry
}

// DefaultOptions returns the defaults. Callers must set Name, Identity, Roots, Bind and Keys.
//
// Forget defaults to 7 days. That is long enough for a director to serve its last known state through
// an outage over a long weekend. It is also short enough that, when a removed region finally
// disappears, operators still remember having removed it.
func DefaultOptions() Options {
	return Options{Forget: 7 * 24 * time.Hour}
}

// StaticSeeds returns an [Options.Seeds] function for a fixed list.
func StaticSeeds(addrs ...string) func() []string {
	return func() []string { return addrs }
}

// peerOptions are the options that name other members. A reload replaces them.
type peerOptions struct {
	seeds func() []string
	links []string
}

func (o *Options) peers() *peerOptions { return &peerOptions{seeds: o.Seeds, links: o.Links} }

func (n *Node) seeds() []string {
	if seeds := n.peers.Load().seeds; seeds != nil {
		return seeds()
	}
	return nil
}

// Check returns an error if peers could not reach or authenticate a member with these options. It accepts an expired
// certificate, with which the member keeps its saved state and is refused by its peers until [Node.Renew].
func (o *Options) Check(now time.Time) error {
	if o.Identity == nil || o.Roots == nil {
		return errors.New("an identity and the fleet CA certificate are required")
	}
	cert := o.Identity.Cert
	if cert.Role != fleet.RoleRegion && cert.Role != fleet.RoleDirector {
		return fmt.Errorf("certificate has role %s; gossip members need a region or director certificate", cert.Role)
	}
	if _, err := o.Roots.Verify(cert.DER, fleet.LastValid(cert.DER, o.Roots, now)); err != nil {
		return err
	}
	if !cert.Owns(o.Name) {
		return fmt.Errorf("name %q is not covered by the certificate: must be %q or start with %q", o.Name, cert.Name, cert.Name+"/")
	}
	if len(o.Links) > 0 && cert.Role != fleet.RoleRegion {
		return errors.New("gossip.links is only valid for agents; directors use gossip.seeds")
	}
	if o.Forget <= 0 {
		return fmt.Errorf("Options.Forget, how long a status is kept, must be positive, got %v", o.Forget)
	}
	if len(o.Label) > memberlist.LabelMaxSize {
		return fmt.Errorf("gossip label is %d bytes, at most %d allowed", len(o.Label), memberlist.LabelMaxSize)
	}
	if len(o.Keys) == 0 && !o.AllowPlaintext {
		return errors.New("no gossip key configured; generate one with rhumb keygen gossip and set gossip.key_file on every member")
	}
	for i, k := range o.Keys {
		if len(k) != ring.Size {
			return fmt.Errorf("gossip key %d has %d bytes, want %d", i+1, len(k), ring.Size)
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

// Fixed returns the names of the settings that differ between o and other and
// that require a restart to change. Callbacks and stateful fields (Seeds,
// Epochs, Memory, ChangesFile, StageFile, Transport, Impair, OnRecord, OnChallenges, Ledger, Months, Now, Logger, Registry)
// are not compared.
func (o *Options) Fixed(other *Options) []string {
	var names []string
	for _, x := range []struct {
		name    string
		differs bool
	}{
		{"the member name", o.Name != other.Name},
		{"the certificate's role or name", !sameHolder(o.Identity, other.Identity)},
		{"the fleet CA certificate", !o.Roots.Equal(other.Roots)},
		{"fleet.issuer_operators", o.Roots.IssuerMakesOperators() != other.Roots.IssuerMakesOperators()},
		{"the gossip addresses", o.Bind != other.Bind || o.Advertise != other.Advertise},
		{"gossip encryption", len(o.Keys) == 0 != (len(other.Keys) == 0) || o.AllowPlaintext != other.AllowPlaintext},
		{"gossip.allow", !slices.Equal(o.Allowed, other.Allowed)},
		{"gossip.require_changes", o.RequireChanges != other.RequireChanges},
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

func (o *Options) role() Role {
	return roleOf(o.Identity.Cert)
}

// roleOf maps a certificate to a member role. An operator matches neither member role.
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

// certRole returns the certificate role for a member role.
func (r Role) certRole() fleet.Role {
	if r == RoleDirector {
		return fleet.RoleDirector
	}
	return fleet.RoleRegion
}

// region returns the agent's region, or "" for a director.
func (o *Options) region() core.RegionID {
	if o.role() == RoleAgent {
		return core.RegionID(o.Identity.Cert.Name)
	}
	return ""
}
