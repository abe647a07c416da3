package gossip

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// directorWithStatuses returns a director that received all the statuses directly some time ago.
func directorWithStatuses(t *testing.T, a *fleet.Authority, all statuses) *Node {
	t.Helper()
	o := optionsFor(t, a, fleet.RoleDirector, "d1")
	o.Now = func() time.Time { return start }
	i := newNode(t, o).newReceiver()
	i.mergeState(inbound{message: certs(t, all.state), at: start})
	for _, m := range all.direct {
		i.handleMessage(inbound{message: m, at: start})
	}
	return i.Node
}

// Persisted state is restored in a new process.
func TestMemory(t *testing.T) {
	a := testFleet(t)
	all := newStatuses(t, a, "eu", "sa", "us")
	before := directorWithStatuses(t, a, all)
	memory := before.Memory()
	if len(memory.Certs) != 3 || len(memory.Records) != 3 || len(memory.Marks) != 3 {
		t.Fatalf("%d certificates, %d records, %d marks; want 3 of each", len(memory.Certs), len(memory.Records), len(memory.Marks))
	}

	o := optionsFor(t, a, fleet.RoleDirector, "d1")
	o.Memory, o.Now = memory, func() time.Time { return start.Add(time.Hour) }
	after := newNode(t, o)
	if got := syncState(after); got != "synced" {
		t.Errorf("a director that remembers what was not complete is %q", got)
	}
	o.Memory.Complete = true
	if got := syncState(newNode(t, o)); got != "complete" {
		t.Errorf("a director that remembers the fleet is %q", got)
	}
	want := slices.Clone(before.Snapshot().Regions())
	for i := range want {
		want[i].Said = time.Time{} // not received directly by the new process
	}
	if got := after.Snapshot().Regions(); !reflect.DeepEqual(got, want) {
		t.Errorf("remembered\n%+v\nof\n%+v", got, want)
	}
	if got := after.Memory(); !reflect.DeepEqual(got, memory) {
		t.Errorf("the memory of the memory is another:\n%+v\n%+v", got, memory)
	}

	// Replay protection survives the restart.
	i := after.newReceiver()
	i.handleMessage(inbound{message: all.direct[0], at: i.now()})
	if received := after.Snapshot().Reports[0].Heard; !received.Equal(start) {
		t.Errorf("a replay made a status as young as %v", received)
	}
}

// Persisted state is verified like network input.
func TestPersistedStateIsVerified(t *testing.T) {
	a := testFleet(t)
	honest := directorWithStatuses(t, a, newStatuses(t, a, "eu")).Memory()
	other := testFleet(t)
	strangers := directorWithStatuses(t, other, newStatuses(t, other, "eu")).Memory()
	for name, tt := range map[string]struct {
		change   func(m *Memory)
		after    time.Duration
		statuses int
		age      time.Duration
	}{
		"as it was":       {func(*Memory) {}, time.Minute, 1, time.Minute},
		"forged":          {func(m *Memory) { m.Records[0].Envelope[40] ^= 1 }, time.Minute, 0, 0},
		"cut":             {func(m *Memory) { m.Records[0].Envelope = m.Records[0].Envelope[:20] }, time.Minute, 0, 0},
		"no certificate":  {func(m *Memory) { m.Certs = nil }, time.Minute, 0, 0},
		"another fleet's": {func(m *Memory) { *m = strangers }, time.Minute, 0, 0},
		"from tomorrow":   {func(m *Memory) { m.Records[0].Heard = start.Add(24 * time.Hour) }, time.Minute, 1, core.SecondHand},
		"older than 7 days": {
			func(m *Memory) { m.Records[0].Heard = start.Add(-8 * 24 * time.Hour) }, time.Minute, 0, 0,
		},
		"forged, and expired":          {func(m *Memory) { m.Records[0].Envelope[40] ^= 1 }, 400 * day, 0, 0},
		"another fleet's, and expired": {func(m *Memory) { *m = strangers }, 400 * day, 0, 0},
		"certificate expired":          {func(*Memory) {}, 400 * day, 1, 400 * day},
		"CA expired":                   {func(*Memory) {}, 7300 * day, 1, 7300 * day},
		"empty":                        {func(m *Memory) { *m = Memory{} }, 0, 0, 0},
		"nonsense": {func(m *Memory) {
			m.Marks = append(m.Marks, Mark{}, Mark{Role: "x", Kind: -1, Origin: "y", Epoch: 1 << 63, NotAfter: start.Add(time.Hour)})
		}, time.Minute, 1, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			m := Memory{Certs: slices.Clone(honest.Certs), Marks: slices.Clone(honest.Marks)}
			for _, r := range honest.Records {
				m.Records = append(m.Records, Remembered{Envelope: slices.Clone(r.Envelope), Heard: r.Heard})
			}
			tt.change(&m)
			o := optionsFor(t, a, fleet.RoleDirector, "d1")
			now := start.Add(tt.after)
			o.Now, o.Memory = func() time.Time { return now }, m
			n := newNode(t, o)
			reports := n.Snapshot().Reports
			if len(reports) != tt.statuses || n.Synced() != (tt.statuses > 0) {
				t.Fatalf("%d statuses, synced %v; want %d", len(reports), n.Synced(), tt.statuses)
			}
			if tt.statuses > 0 && now.Sub(reports[0].Heard) != tt.age {
				t.Errorf("aged %v, want %v", now.Sub(reports[0].Heard), tt.age)
			}
		})
	}
}
