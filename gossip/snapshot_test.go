package gossip

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// statuses are messages and a push/pull's state with one status of each of some
// regions.
type statuses struct {
	direct       [][]byte
	state, whole []byte // of an agent, and of a director that is complete
}

func newStatuses(t *testing.T, a *fleet.Authority, names ...string) statuses {
	t.Helper()
	var out statuses
	state := &wire.State{}
	for _, name := range names {
		id := testIdentity(t, a, fleet.RoleRegion, name)
		payload, err := wire.EncodeStatus(&core.Status{Region: core.RegionID(name), Protocol: 1, Endpoints: id.Cert.Grant.Endpoints})
		if err != nil {
			t.Fatal(err)
		}
		body, err := wire.EncodeBody(&wire.Body{Kind: wire.Kind_STATUS, Origin: name, Epoch: 9, Version: 1, Payload: payload})
		if err != nil {
			t.Fatal(err)
		}
		raw, err := wire.EncodeEnvelope(&wire.Envelope{Body: body, KeyId: id.Cert.KeyID[:], Sig: id.Sign(fleet.EnvelopeDomain, body)})
		if err != nil {
			t.Fatal(err)
		}
		out.direct = append(out.direct, message(typeEnvelope, raw))
		state.Certs = append(state.Certs, id.Cert.DER)
		state.Held = append(state.Held, &wire.Held{Envelope: raw})
	}
	var err error
	if out.state, err = wire.EncodeState(state); err != nil {
		t.Fatal(err)
	}
	state.Whole = true
	if out.whole, err = wire.EncodeState(state); err != nil {
		t.Fatal(err)
	}
	return out
}

// certs are the certificates of a state, without its records.
func certs(t *testing.T, state []byte) []byte {
	t.Helper()
	s, err := wire.DecodeState(state)
	if err != nil {
		t.Fatal(err)
	}
	s.Held = nil
	b, err := wire.EncodeState(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// optionsFor returns options for a member of the given fleet.
func optionsFor(t *testing.T, a *fleet.Authority, role fleet.Role, name string) Options {
	t.Helper()
	o := testOptions(t)
	o.Name, o.Identity, o.Roots = name, testIdentity(t, a, role, name), fleet.NewRoots(a)
	return o
}

// syncState describes whether a node is synced or complete.
func syncState(n *Node) string {
	switch {
	case n.Complete():
		return "complete"
	case n.Synced():
		return "synced"
	}
	return ""
}

// TestSynced steps through a director's startup.
func TestSynced(t *testing.T) {
	a := testFleet(t)
	three := newStatuses(t, a, "eu", "sa", "us")
	direct := func(k int) func(*receiver) {
		return func(i *receiver) { i.handleMessage(inbound{message: three.direct[k], at: i.now()}) }
	}
	state := func(b []byte) func(*receiver) {
		return func(i *receiver) { i.mergeState(inbound{message: b, at: i.now()}) }
	}
	type step struct {
		at   time.Duration
		do   func(*receiver)
		want string // whether it is synced, or complete besides
	}
	nothing := func(*receiver) {}
	for name, steps := range map[string][]step{
		"by time": {
			{0, nothing, ""},
			{time.Hour, state(certs(t, three.state)), ""}, // from a member with no records
			{time.Hour, direct(0), ""},
			{time.Hour + time.Second, direct(1), ""},
			{time.Hour + 2199*time.Millisecond, nothing, ""},
			{time.Hour + 2200*time.Millisecond, nothing, "synced"},
			{time.Hour + 9999*time.Millisecond, nothing, "synced"},
			{time.Hour + 10*time.Second, nothing, "complete"},
			{2 * time.Hour, direct(2), "complete"},
		},
		"by state": {
			{0, state([]byte("broken")), ""},
			{0, state(three.whole), "complete"},
		},
		"by an agent's state, which may be all that it knows": {
			{0, state(newStatuses(t, a, "us").state), ""},
			{time.Second, state(three.state), ""},
			{2200 * time.Millisecond, nothing, "synced"},
		},
		"by a state of what is known": {
			{0, state(certs(t, three.state)), ""},
			{0, direct(0), ""},
			{0, direct(1), ""},
			{0, direct(2), ""},
			{time.Second, state(three.whole), "complete"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			now := start
			o := optionsFor(t, a, fleet.RoleDirector, "d1")
			o.Now = func() time.Time { return now }
			i := newNode(t, o).newReceiver()
			for k, s := range steps {
				now = start.Add(s.at)
				if s.do(i); syncState(i.Node) != s.want {
					t.Errorf("step %d: got %q, want %q", k, syncState(i.Node), s.want)
				}
			}
			if n := len(i.Snapshot().Reports); n != 3 {
				t.Errorf("%d statuses", n)
			}
		})
	}
	t.Run("not by one's own status", func(t *testing.T) {
		i := newNode(t, optionsFor(t, a, fleet.RoleRegion, "eu")).newReceiver()
		state(newStatuses(t, a, "eu").whole)(i)
		if syncState(i.Node) != "" {
			t.Error("an agent that met its own record from before takes itself for synced")
		}
	})
}

// Merges are atomic. The test observes one in progress through the clock, which is read for
// each record.
func TestMergeIsAtomic(t *testing.T) {
	a := testFleet(t)
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprint("region-", i))
	}
	all := newStatuses(t, a, names...)
	o := optionsFor(t, a, fleet.RoleDirector, "d1")
	var n *Node
	looks, looking := 0, false
	look := func() {
		looks++
		got := len(n.Snapshot().Reports)
		if got != 0 && got != len(names) {
			t.Errorf("%d of %d statuses are seen", got, len(names))
		}
		if got == 0 && (n.Synced() || len(n.changes) > 0) {
			t.Error("signaled a change or became synced during the merge")
		}
	}
	o.Now = func() time.Time {
		if n != nil && len(n.store.records) > 0 && !looking { // the observation reads the clock too
			looking = true
			look()
			looking = false
		}
		return start
	}
	n = newNode(t, o)
	n.newReceiver().mergeState(inbound{message: all.whole, at: start})
	if looks < len(names)-1 {
		t.Errorf("looked %d times", looks)
	}
	if len(n.Snapshot().Reports) != len(names) || len(n.changes) != 1 || !n.Complete() {
		t.Errorf("after the merge: %d statuses, %d changes, state %q", len(n.Snapshot().Reports), len(n.changes), syncState(n))
	}
}

// Changes is signaled when the node becomes synced.
func TestChangesWhenSyncedByTime(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := testFleet(t)
		one := newStatuses(t, a, "eu")
		o := optionsFor(t, a, fleet.RoleDirector, "d1")
		zero := time.Now()
		o.Now = func() time.Time { return start.Add(time.Since(zero)) }
		n := newNode(t, o)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { n.newReceiver().run(ctx) })
		(*delegate)(n).MergeRemoteState(certs(t, one.state), false)
		synctest.Wait()
		(*delegate)(n).NotifyMsg(one.direct[0])
		<-n.Changes()
		if n.Synced() {
			t.Error("synced by the first status")
		}
		<-n.Changes()
		if !n.Synced() || time.Since(zero) != heartbeat.SyncGrace {
			t.Errorf("a change after %v, synced is %v", time.Since(zero), n.Synced())
		}
		cancel()
		wg.Wait()
	})
}
