package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// maxMembers bounds the membership, which whoever has the gossip key can fill.
const maxMembers = 4096

// MemberState is what is known of a member's process. It is a hint: whether a
// region serves is judged by the age of its status and by probes.
type MemberState string

// The states of a member. A suspect is still alive.
const (
	MemberAlive MemberState = "alive"
	MemberLeft  MemberState = "left" // said goodbye
	MemberDead  MemberState = "dead"
	// MemberRefused has shown no certificate that holds, or it was revoked.
	MemberRefused MemberState = "refused"
)

// Member is one process of the fleet, as this one sees it.
type Member struct {
	Name   string
	Role   Role
	Region regions.ID // of an agent; empty for directors
	Addr   netip.AddrPort
	State  MemberState
	Since  time.Time // when it came into this state
	// Linked is set if it is here by a TLS stream alone, which one of the two has opened.
	Linked bool
}

// member is an entry of the membership.
type member struct {
	Member
	node    memberlist.Node // to send to; a copy, since memberlist changes its own
	meta    *wire.Meta
	goodbye time.Time  // when it said so, zero if it did not
	proven  bool       // it has shown whose certificate it has
	next    *wire.Meta // what it shows by now, with a certificate that is not known yet
	spoke   time.Time  // when it last said something directly
	rival   time.Time  // when it was last logged that another process has its name
}

// provingTime is how long a newcomer may take until its certificate is known: it is asked
// for each second, and packets are lost.
const provingTime = 10 * time.Second

// members is the membership as memberlist's callbacks tell it. They run with
// memberlist's lock held and must not call back into it.
type members struct {
	now    func() time.Time
	cert   func(fleet.KeyID) *fleet.Cert // nil unless it is known, and holds
	joined chan struct{}                 // capacity 1: somebody's certificate is not known

	mu     sync.Mutex
	byName map[string]*member
	barred map[netip.AddrPort]bool // where refused ones are
}

func newMembers(now func() time.Time, cert func(fleet.KeyID) *fleet.Cert) *members {
	return &members{
		now: now, cert: cert, joined: make(chan struct{}, 1),
		byName: map[string]*member{}, barred: map[netip.AddrPort]bool{},
	}
}

// NotifyAlive refuses who is no member of the fleet: whose metadata is not of this program,
// or not signed by the certificate that it names, or by one of another name or role. Who has
// a certificate that is not known yet is let in, sent nothing, and asked for it.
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
	if e != nil && e.proven && e.Addr == addrOf(node) && shown(meta) == shown(e.meta) {
		return nil // heard of again, as happens all the time
	}
	proven, err := checkProof(m.cert(keyOf(meta)), node.Name, addrOf(node), meta, m.now())
	switch {
	case err != nil:
		return refuse(err)
	case proven || e == nil:
		return nil
	case e.State == MemberRefused:
		return refuse(errors.New("no valid certificate presented"))
	case e.proven && e.State == MemberAlive:
		e.next = meta
		nudge(m.joined)
		return refuse(errors.New("renewed certificate has not been received yet"))
	}
	return nil
}

// keyOf names the certificate that metadata shows; members of before these were shown have
// none.
func keyOf(m *wire.Meta) (id fleet.KeyID) {
	copy(id[:], m.GetKeyId())
	return id
}

// shown is what metadata shows of a certificate, to compare.
func shown(m *wire.Meta) string { return string(m.GetSig()) + string(m.GetKeyId()) }

func addrOf(node *memberlist.Node) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(node.Addr)
	return netip.AddrPortFrom(addr.Unmap(), node.Port)
}

// prove looks whose certificates have become known, or don't hold any more, and puts out who
// shows none for long. It gives those whose certificates are to be asked for.
func (m *members) prove(now time.Time) (ask map[fleet.KeyID]*memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ask = map[fleet.KeyID]*memberlist.Node{}
	for _, e := range m.byName {
		if e.State == MemberLeft || e.Linked {
			continue
		}
		cert := m.cert(keyOf(e.meta))
		was, err := e.proven, error(nil)
		if !e.proven || cert == nil {
			e.proven, err = checkProof(cert, e.Name, e.Addr, e.meta, now)
		}
		switch {
		case e.proven && e.State == MemberRefused:
			e.State, e.Since = MemberAlive, now
			delete(m.barred, e.Addr)
		case e.State == MemberAlive && !e.proven && (was || err != nil || now.Sub(e.Since) > provingTime):
			e.State, e.Since = MemberRefused, now
			m.barred[e.Addr] = true
		case e.State == MemberAlive && !e.proven:
			node := e.node
			ask[keyOf(e.meta)] = &node
		}
		if e.next != nil && m.cert(keyOf(e.next)) == nil {
			node := e.node
			ask[keyOf(e.next)] = &node
		}
	}
	return ask
}

// isBarred reports whether nothing is sent to an address, since a refused member is there.
func (m *members) isBarred(a netip.AddrPort) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.barred[a]
}

// NotifyJoin learns of a member that is new or back.
func (m *members) NotifyJoin(node *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := &member{Member: Member{State: MemberAlive, Since: m.now()}}
	if old := m.byName[node.Name]; old != nil {
		e.spoke = old.spoke
	}
	m.setLocked(node, e)
}

// NotifyUpdate learns of a member's new metadata.
func (m *members) NotifyUpdate(node *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.byName[node.Name]; e != nil {
		m.setLocked(node, e)
	}
}

// NotifyLeave learns that a member died or left.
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
	if !e.goodbye.IsZero() {
		e.State = MemberLeft
	}
}

func (m *members) setLocked(node *memberlist.Node, e *member) {
	e.Name, e.node, e.Addr, e.next = node.Name, *node, addrOf(node), nil
	e.node.Addr, e.node.Meta = slices.Clone(node.Addr), nil
	e.Role, e.Region = "unknown", ""
	e.meta, e.proven = &wire.Meta{}, false
	if meta, err := wire.DecodeMeta(node.Meta); err == nil {
		e.meta = meta
		e.proven, _ = checkProof(m.cert(keyOf(meta)), e.Name, e.Addr, meta, m.now())
		e.Region = regions.ID(meta.GetRegion())
		switch meta.GetRole() {
		case wire.Role_AGENT:
			e.Role = RoleAgent
		case wire.Role_DIRECTOR:
			e.Role = RoleDirector
		}
	}
	m.byName[node.Name] = e
	delete(m.barred, e.Addr) // who was there has gone
	if !e.proven {
		nudge(m.joined)
	}
}

// nudge leaves one value, if none waits.
func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// link notes to whom there is a stream, unless it is a member all the same.
func (m *members) link(p uplink.Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.byName[p.Name]; e != nil && !e.Linked && e.State == MemberAlive {
		return
	}
	e := &member{node: memberlist.Node{Name: p.Name}, meta: &wire.Meta{}, proven: true}
	e.Member = Member{Name: p.Name, Role: roleOf(p.Cert), Addr: p.Addr, State: MemberAlive, Since: m.now(), Linked: true}
	if e.Role == RoleAgent {
		e.Region = regions.ID(p.Cert.Name)
	}
	m.byName[p.Name] = e
}

// linked are the names of those to whom there is nothing but a stream.
func (m *members) linked() (names []string) {
	for _, node := range m.pick(func(e *member) bool { return e.Linked && e.State == MemberAlive }) {
		names = append(names, node.Name)
	}
	return names
}

// left notes a member's signed goodbye. memberlist does not tell a death from a
// leave, and who left is not to be looked for. A goodbye from before the member
// came back is no news, and one by a namesake of another role is not the member's.
func (m *members) left(name string, role Role, heard time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[name]
	switch {
	case e == nil || e.Role != role:
	case e.State == MemberAlive && heard.After(e.Since):
		e.goodbye = heard
	case e.State == MemberDead:
		e.goodbye, e.State = heard, MemberLeft
	}
}

// silence is after how long without a word a member may have missed some itself. Directors
// speak once a second: where a tenth of the packets is lost, four of theirs in a row are by
// chance once in three hours, and an agent's eight never.
const silence = 4 * time.Second

// returned notes that a member says something directly, and gives a copy of it if it is back
// from a silence. It may still count as dead.
func (m *members) returned(name string, now time.Time) *member {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.byName[name]
	if e == nil {
		return nil
	}
	if e.State == MemberLeft && !e.Linked && now.Sub(e.Since) > leaveTimeout {
		// The goodbye was of another process with its name. This one is looked for, and sent all.
		e.State, e.goodbye = MemberDead, time.Time{}
	}
	before := e.spoke
	if e.spoke = now; before.IsZero() || now.Sub(before) <= silence {
		return nil
	}
	back := *e
	return &back
}

// all lists the members by name.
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

// stillSent is how long a member that seems dead is still sent records. Who is
// dead is memberlist's opinion, and wrong where packets are lost: an agent that
// went by it would fall silent towards a director that hears it well. An hour
// is far more than the rejoin loop needs to find who is back, and keeps the
// names of replaced pods from piling up.
const stillSent = time.Hour

// audience gives the members but self to send to: all of the audience that have shown who
// they are, have not left and do not seem dead for long.
func (m *members) audience(self string, to Audience) []*memberlist.Node {
	now := m.now()
	return m.pick(func(e *member) bool {
		maybe := e.State == MemberAlive || e.State == MemberDead && !e.Linked && now.Sub(e.Since) < stillSent
		return maybe && e.proven && e.Name != self && to.holds(&e.Member)
	})
}

// alive gives the members but self that are alive.
func (m *members) alive(self string) []*memberlist.Node {
	return m.pick(func(e *member) bool { return e.State == MemberAlive && e.Name != self })
}

// sought gives the addresses of the members but self that are alive, and of those
// that should be: who said goodbye is not looked for.
func (m *members) sought(self string) func() (alive, missing []netip.AddrPort) {
	return func() (alive, missing []netip.AddrPort) {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, e := range m.byName {
			switch {
			case e.Name == self || e.Linked:
			case e.State == MemberAlive:
				alive = append(alive, e.Addr)
			case e.State == MemberDead:
				missing = append(missing, e.Addr)
			}
		}
		return alive, missing
	}
}

// pick gives the members that are wanted, to send to.
func (m *members) pick(want func(*member) bool) []*memberlist.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []*memberlist.Node
	for _, e := range m.byName {
		if want(e) {
			node := e.node
			out = append(out, &node)
		}
	}
	return out
}

// find gives a member that is alive, to send to; nil if there is none of that
// name.
func (m *members) find(name string) *memberlist.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.byName[name]; e != nil && e.State == MemberAlive {
		node := e.node
		return &node
	}
	return nil
}

// forget drops members that have been away for longer than the given time, and
// those that left after an hour: enough to show them to an operator.
func (m *members) forget(now time.Time, after time.Duration) {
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

// count is the number of members that are alive, this one among them.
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

// anyOf is a random one of some members, nil of none.
func anyOf(nodes []*memberlist.Node) *memberlist.Node {
	if len(nodes) == 0 {
		return nil
	}
	return nodes[rand.IntN(len(nodes))]
}
