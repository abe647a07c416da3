package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// maxMembers caps the member list, which anyone with the gossip key could otherwise grow
// without limit.
const maxMembers = 4096

// MemberState is the liveness of a member's process. It is only a hint: region health is
// determined by status age and probes.
type MemberState string

// Member states. A member that memberlist suspects still counts as alive.
const (
	MemberAlive MemberState = "alive"
	MemberLeft  MemberState = "left" // left gracefully
	MemberDead  MemberState = "dead"
	// MemberRefused means the member's certificate is missing, invalid or revoked.
	MemberRefused MemberState = "refused"
)

// Member is the local view of one agent or director process.
type Member struct {
	Name   string
	Role   Role
	Region core.RegionID // set for agents; empty for directors
	Addr   netip.AddrPort
	State  MemberState
	Since  time.Time // time of the last state change
	// LastContact is when a record last arrived directly from the member.
	LastContact time.Time
	// Linked is true if the member is connected only by a TLS link; see [Options.Links].
	Linked bool
}

// IsUnresponsive reports whether a member has failed. A member that restarts at a new address sends records at once,
// but memberlist takes ten seconds or more to accept the address.
func (m *Member) IsUnresponsive(now time.Time) bool {
	return m.State == MemberDead && now.Sub(m.LastContact) > silenceThreshold
}

// member is an entry in the member list.
type member struct {
	Member
	node           memberlist.Node // a copy, because memberlist mutates its own
	meta           *wire.Meta
	leftAt         time.Time   // time of its leave record, or zero
	linkKey        fleet.KeyID // of the certificate with which it opened its link
	revoked        bool        // its certificate was revoked
	verified       bool        // its metadata signature has been verified
	next           *wire.Meta  // newer metadata awaiting its certificate
	conflictLogged time.Time   // last time a name conflict was logged
}

// verifyTimeout is how long a new member has to supply its certificate before it is evicted. The
// certificate is requested every second during that time, in case packets are lost.
const verifyTimeout = 10 * time.Second

// members is the member list, maintained by memberlist's callbacks. The
// callbacks run with memberlist's lock held and must not call back into
// memberlist.
type members struct {
	now    func() time.Time
	cert   func(fleet.KeyID) *fleet.Cert // returns nil unless known and valid
	joined chan struct{}                 // capacity 1; signals that certificates need checking

	mu     sync.Mutex
	byName map[string]*member
	barred map[netip.AddrPort]bool // addresses of evicted members
}

func newMembers(now func() time.Time, cert func(fleet.KeyID) *fleet.Cert) *members {
	return &members{
		now: now, cert: cert, joined: make(chan struct{}, 1),
		byName: map[string]*member{}, barred: map[netip.AddrPort]bool{},
	}
}

// NotifyAlive implements memberlist.AliveDelegate. It rejects a member whose metadata is
// malformed, wrongly signed or inconsistent with its certificate. A member with an unknown
// certificate is admitted provisionally and is sent no records until it supplies the
// certificate.
func (m *members) NotifyAlive(node *memberlist.Node) error {
	refuse := func(err error) error { return fmt.Errorf("member %q at %s: %w", node.Name, node.Address(), err) }
	meta, err := wire.DecodeMeta(node.Meta)
	if err != nil {
		return refuse(err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[node.Name]
	if e == nil && len(m.byName) >= maxMembers {
		return refuse(fmt.Errorf("limit of %d members reached", maxMembers))
	}
	if e != nil && e.verified && e.Addr == addrOf(node) && proofOf(meta) == proofOf(e.meta) {
		return nil // common case: already verified and unchanged
	}
	verified, err := verifyMeta(m.cert(keyOf(meta)), node.Name, addrOf(node), meta, m.now())
	switch {
	case err != nil:
		return refuse(err)
	case verified || e == nil:
		return nil
	case e.State == MemberRefused:
		return refuse(errors.New("no valid certificate presented"))
	case e.verified && e.State == MemberAlive:
		e.next = meta
		wakeup.Notify(m.joined)
		return refuse(errors.New("renewed certificate has not been received yet"))
	}
	return nil
}

// keyOf returns the key ID in m, which is zero if m has none.
func keyOf(m *wire.Meta) (id fleet.KeyID) {
	copy(id[:], m.GetKeyId())
	return id
}

// proofOf returns the signature and key ID of m in comparable form.
func proofOf(m *wire.Meta) string { return string(m.GetSig()) + string(m.GetKeyId()) }

func addrOf(node *memberlist.Node) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(node.Addr)
	return netip.AddrPortFrom(addr.Unmap(), node.Port)
}

// verifyAll rechecks members against the known certificates. It evicts those whose certificate is
// invalid or overdue, and returns the certificates to request and the member to ask for each.
func (m *members) verifyAll(now time.Time) (ask map[fleet.KeyID]*memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ask = map[fleet.KeyID]*memberlist.Node{}
	for _, e := range m.byName {
		if e.State == MemberDead && e.revoked { // it is not missed, and cannot be rejoined
			e.State = MemberLeft
		}
		if e.State == MemberLeft || e.Linked {
			continue
		}
		cert := m.cert(keyOf(e.meta))
		was, err := e.verified, error(nil)
		if !e.verified || cert == nil {
			e.verified, err = verifyMeta(cert, e.Name, e.Addr, e.meta, now)
		}
		switch {
		case e.verified && e.State == MemberRefused:
			e.State, e.Since = MemberAlive, now
			delete(m.barred, e.Addr)
		case e.State == MemberAlive && !e.verified && (was || err != nil || now.Sub(e.Since) > verifyTimeout):
			e.State, e.Since = MemberRefused, now
			m.barred[e.Addr] = true
		case e.State == MemberAlive && !e.verified:
			ask[keyOf(e.meta)] = new(e.node)
		}
		if e.next != nil && m.cert(keyOf(e.next)) == nil {
			ask[keyOf(e.next)] = new(e.node)
		}
	}
	return ask
}

// markRevoked notes which members hold the certificates with the given keys.
func (m *members) markRevoked(keys []fleet.KeyID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.byName {
		e.revoked = e.revoked || slices.Contains(keys, keyOf(e.meta)) || slices.Contains(keys, e.linkKey)
	}
}

// isBarred reports whether an address belongs to an evicted member.
func (m *members) isBarred(a netip.AddrPort) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.barred[a]
}

// unbarAll lets this member contact evicted members again. They stay refused until they present a valid
// certificate.
func (m *members) unbarAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.barred)
}

// NotifyJoin implements memberlist.EventDelegate.
func (m *members) NotifyJoin(node *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := &member{Member: Member{State: MemberAlive, Since: m.now()}}
	if old := m.byName[node.Name]; old != nil {
		e.LastContact = old.LastContact
	}
	m.setLocked(node, e)
}

// NotifyUpdate implements memberlist.EventDelegate.
func (m *members) NotifyUpdate(node *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[node.Name]
	if e == nil { // pruned while its certificate was invalid
		e = &member{Member: Member{State: MemberAlive, Since: m.now()}}
	}
	m.setLocked(node, e)
}

// NotifyLeave implements memberlist.EventDelegate. It is called for both failures and leaves.
func (m *members) NotifyLeave(node *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[node.Name]
	if e == nil {
		return
	}
	if e.State == MemberRefused {
		return
	}
	e.State, e.Since = MemberDead, m.now()
	if !e.leftAt.IsZero() {
		e.State = MemberLeft
	}
}

func (m *members) setLocked(node *memberlist.Node, e *member) {
	e.Name, e.node, e.Addr, e.next = node.Name, *node, addrOf(node), nil
	e.node.Addr, e.node.Meta = slices.Clone(node.Addr), nil
	e.Role, e.Region = "unknown", ""
	e.meta, e.verified, e.revoked = &wire.Meta{}, false, false
	if meta, err := wire.DecodeMeta(node.Meta); err == nil {
		e.meta = meta
		e.verified, _ = verifyMeta(m.cert(keyOf(meta)), e.Name, e.Addr, meta, m.now())
		e.Region = core.RegionID(meta.GetRegion())
		switch meta.GetRole() {
		case wire.Role_AGENT:
			e.Role = RoleAgent
		case wire.Role_DIRECTOR:
			e.Role = RoleDirector
		}
	}
	m.byName[node.Name] = e
	delete(m.barred, e.Addr) // the address now belongs to this member
	if !e.verified {
		wakeup.Notify(m.joined)
	}
}

// addLinked adds a linked peer unless it is already alive in memberlist.
func (m *members) addLinked(p uplink.Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.byName[p.Name]; e != nil && !e.Linked && e.State == MemberAlive {
		return
	}
	e := &member{node: memberlist.Node{Name: p.Name}, meta: &wire.Meta{}, verified: true, linkKey: p.Cert.KeyID}
	e.Member = Member{Name: p.Name, Role: roleOf(p.Cert), Addr: p.Addr, State: MemberAlive, Since: m.now(), Linked: true}
	if e.Role == RoleAgent {
		e.Region = core.RegionID(p.Cert.Name)
	}
	m.byName[p.Name] = e
}

// linked returns the names of live members connected only by a link.
func (m *members) linked() (names []string) {
	for _, node := range m.filter((*member).hasOpenLink) {
		names = append(names, node.Name)
	}
	return names
}

func (e *member) hasOpenLink() bool { return e.Linked && e.State == MemberAlive }

// markLeft records that a member announced a graceful leave. The announcement is needed because
// memberlist reports a leave and a failure in the same way, and this node should try to rejoin only
// members that failed. It is ignored if the member has joined again since, or if it was signed by a
// member of the same name but another role.
func (m *members) markLeft(name string, role Role, received time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[name]
	switch {
	case e == nil || e.Role != role:
	case e.State == MemberAlive && received.After(e.Since):
		e.leftAt = received
	case e.State == MemberDead:
		e.leftAt, e.State = received, MemberLeft
	}
}

// silenceThreshold is how long a peer must be silent before this member assumes that the peer has also
// missed messages, and resyncs with it. A director sends four packets in that time, so at 10% packet loss
// all four are lost, causing a needless resync, about once every three hours. An agent sends eight,
// which are almost never all lost.
const silenceThreshold = 4 * time.Second

// recordContact notes a direct message from a member. It returns a copy of the entry if the member
// had been silent, and nil otherwise. The member may still be marked dead.
func (m *members) recordContact(name string, now time.Time) *member {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[name]
	if e == nil {
		return nil
	}
	if e.State == MemberLeft && !e.Linked && now.Sub(e.Since) > leaveTimeout {
		// The member is still sending, so the leave record came from another process with the same
		// name. Mark the member dead instead, so that it is rejoined and keeps receiving records.
		e.State, e.leftAt = MemberDead, time.Time{}
	}
	before := e.LastContact
	if e.LastContact = now; before.IsZero() || now.Sub(before) <= silenceThreshold {
		return nil
	}
	return new(*e)
}

// all returns the members sorted by name.
func (m *members) all() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]Member, 0, len(m.byName))
	for _, e := range m.byName {
		out = append(out, e.Member)
	}
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// sendToDeadFor is how long records are still sent to a member marked dead.
// Packet loss can make memberlist mark a live member dead, which must not stop
// an agent from reporting to a reachable director. An hour gives the rejoin
// loop ample time, while members that are gone for good do not accumulate as
// recipients.
const sendToDeadFor = time.Hour

// audience returns the verified peers in the given audience that are alive or recently marked dead.
func (m *members) audience(self string, to Audience) []*memberlist.Node {
	now := m.now()
	return m.filter(func(e *member) bool {
		maybe := e.State == MemberAlive || e.State == MemberDead && !e.Linked && now.Sub(e.Since) < sendToDeadFor
		return maybe && e.verified && e.Name != self && to.includes(&e.Member)
	})
}

// alive returns the live members other than self.
func (m *members) alive(self string) []*memberlist.Node {
	return m.filter(func(e *member) bool { return e.State == MemberAlive && e.Name != self })
}

// rejoinAddrs returns the addresses of the live and the dead peers, for the rejoin loop. Linked members and
// those that left gracefully are omitted.
func (n *Node) rejoinAddrs() (alive, missing []netip.AddrPort) {
	for _, m := range n.Members() {
		switch {
		case m.Name == n.opts.Name || m.Linked:
		case m.State == MemberAlive:
			alive = append(alive, m.Addr)
		case m.State == MemberDead:
			missing = append(missing, m.Addr)
		}
	}
	return alive, missing
}

// filter returns copies of the nodes for which want returns true.
func (m *members) filter(want func(*member) bool) []*memberlist.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []*memberlist.Node
	for _, e := range m.byName {
		if want(e) {
			out = append(out, new(e.node))
		}
	}
	return out
}

// find returns the live member with the given name, or nil.
func (m *members) find(name string) *memberlist.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.byName[name]; e != nil && e.State == MemberAlive {
		return new(e.node)
	}
	return nil
}

// prune removes members that have been dead for longer than the given duration. Those that left or
// were evicted stay listed for up to an hour so that operators can see them.
func (m *members) prune(now time.Time, after time.Duration) {
	const leftShown = time.Hour
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, e := range m.byName {
		away := now.Sub(e.Since)
		gone := e.State == MemberLeft || e.State == MemberRefused
		if e.State == MemberDead && away > after || gone && away > min(after, leftShown) {
			delete(m.barred, e.Addr)
			delete(m.byName, name)
		}
	}
}

// count returns the number of live members, including this one.
func (m *members) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	alive := 0
	for _, e := range m.byName {
		if e.State == MemberAlive {
			alive++
		}
	}
	return alive
}

// randomPeer returns a random live peer, or nil if there is none.
func (n *Node) randomPeer() *memberlist.Node {
	if nodes := n.randomPeers(1); len(nodes) > 0 {
		return nodes[0]
	}
	return nil
}

// randomPeers returns up to count distinct live peers, chosen at random.
func (n *Node) randomPeers(count int) []*memberlist.Node {
	nodes := n.members.alive(n.opts.Name)
	// Sort so that the choice depends only on intN, not on map order.
	slices.SortFunc(nodes, func(a, b *memberlist.Node) int { return cmp.Compare(a.Name, b.Name) })
	count = min(count, len(nodes))
	for i := range count {
		j := i + n.intN(len(nodes)-i)
		nodes[i], nodes[j] = nodes[j], nodes[i]
	}
	return nodes[:count]
}
