package gossip

import (
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/gossip/view"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// An agent keeps sending to a director that is marked dead, but only for a limited time.
func TestAgentKeepsSendingToDeadDirector(t *testing.T) {
	now := start
	id := testIdentity(t, testFleet(t), fleet.RoleDirector, "ns1")
	m := newMembers(func() time.Time { return now }, func(fleet.KeyID) *fleet.Cert { return id.Cert })
	node := nodeOf(t, id, "ns1")
	steps := []struct {
		what        string
		do          func()
		sent, alive int
	}{
		{"unknown", func() {}, 0, 0},
		{"joined", func() { m.NotifyJoin(node) }, 1, 1},
		{"seems dead", func() { m.NotifyLeave(node) }, 1, 0},
		{"seems dead for 59 min", func() { now = now.Add(59 * time.Minute) }, 1, 0},
		{"seems dead for an hour", func() { now = now.Add(time.Minute) }, 0, 0},
		{"back", func() { m.NotifyJoin(node) }, 1, 1},
		{"a region of its name announced its departure", func() { now = now.Add(time.Second); m.markLeft("ns1", RoleAgent, now); m.NotifyLeave(node) }, 1, 0},
		{"back again", func() { m.NotifyJoin(node) }, 1, 1},
		{"announced its departure", func() { now = now.Add(time.Second); m.markLeft("ns1", RoleDirector, now); m.NotifyLeave(node) }, 0, 0},
	}
	for _, s := range steps {
		s.do()
		if got := len(m.audience("a", Audience{Role: RoleDirector})); got != s.sent {
			t.Errorf("%s: sent to %d, want %d", s.what, got, s.sent)
		}
		if got := len(m.alive("a")); got != s.alive {
			t.Errorf("%s: %d alive, want %d", s.what, got, s.alive)
		}
		if got := len(m.audience("a", Audience{Role: RoleAgent})); got != 0 {
			t.Errorf("%s: %d agents", s.what, got)
		}
	}
}

// A linked agent's partial view counts as consistent if its overrides match.
func TestLinkedAgentViewIsConsistent(t *testing.T) {
	o := testOptions(t)
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Kill)
	linked, other := testIdentity(t, testFleet(t), fleet.RoleRegion, "eu"), testIdentity(t, testFleet(t), fleet.RoleRegion, "us")
	n.members.NotifyJoin(&memberlist.Node{Name: "d1"})
	n.members.NotifyJoin(nodeOf(t, other, "us/a"))
	n.members.addLinked(uplink.Peer{Name: "eu/a", Cert: linked.Cert})
	says := func(id *fleet.Identity, origin string, v *wire.View) {
		t.Helper()
		payload, err := wire.EncodeView(v)
		if err != nil {
			t.Fatal(err)
		}
		n.own.version++
		raw, err := trust.Seal(id, &wire.Body{Kind: wire.Kind_VIEW, Origin: origin, Epoch: 1, Version: n.own.version, Payload: payload})
		if err != nil {
			t.Fatal(err)
		}
		k := recordKey{role: fleet.RoleRegion, kind: wire.Kind_VIEW, origin: origin}
		if reason, ok := n.store.put(k, &record{signer: subject{role: k.role, name: id.Cert.Name}, epoch: 1, version: n.own.version, raw: raw, received: start}, start); !ok {
			t.Fatal(reason)
		}
	}
	director := []view.Known{{Member: "d1", State: view.Alive}}
	says(linked, "eu/a", view.Of(director, nil, start))
	says(other, "us/a", view.Of(director, nil, start))
	for _, v := range n.Views() {
		if v.Accord != Agrees {
			t.Errorf("%s %s", v.Member, v.Accord)
		}
	}
	says(linked, "eu/a", &wire.View{Orders: 7})
	if got := n.Views()[0]; got.Member != "eu/a" || got.Accord != Differs {
		t.Errorf("view with different overrides: %+v", got)
	}
}

// A revoked member is not missed, whether it died before or after its revocation.
func TestRevokedMemberThatIsDeadHasLeft(t *testing.T) {
	ca := testFleet(t)
	ns1, ns2, eu := testIdentity(t, ca, fleet.RoleDirector, "ns1"), testIdentity(t, ca, fleet.RoleDirector, "ns2"), testIdentity(t, ca, fleet.RoleRegion, "eu")
	certs := map[fleet.KeyID]*fleet.Cert{ns1.Cert.KeyID: ns1.Cert, ns2.Cert.KeyID: ns2.Cert}
	m := newMembers(func() time.Time { return start }, func(id fleet.KeyID) *fleet.Cert { return certs[id] })
	for _, node := range []*memberlist.Node{nodeOf(t, ns1, "ns1"), nodeOf(t, ns2, "ns2")} {
		m.NotifyJoin(node)
		m.NotifyLeave(node)
	}
	m.addLinked(uplink.Peer{Name: "eu/a", Cert: eu.Cert})
	m.markRevoked([]fleet.KeyID{ns1.Cert.KeyID, eu.Cert.KeyID})
	m.NotifyLeave(&memberlist.Node{Name: "eu/a"})
	m.verifyAll(start)
	want := map[string]MemberState{"eu/a": MemberLeft, "ns1": MemberLeft, "ns2": MemberDead}
	for _, got := range m.all() {
		if got.State != want[got.Name] {
			t.Errorf("%s is %s, want %s", got.Name, got.State, want[got.Name])
		}
	}
}
