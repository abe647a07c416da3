package gossip

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// newNode makes a node that does not run.
func newNode(t *testing.T, o Options) *Node {
	t.Helper()
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Kill)
	return n
}

// A director can publish more spill rows than its storage quota.
func TestManySpillRows(t *testing.T) {
	n := newNode(t, testOptions(t))
	for round := range 2 {
		for i := range 1000 {
			r := Record{Kind: wire.Kind_SPILL, Key: fmt.Sprintf("region-%d/model", i), Payload: []byte("row")}
			if err := n.Publish(r); err != nil {
				t.Fatalf("round %d, row %d: %v", round, i, err)
			}
		}
	}
	if _, version := n.own.currentVersion(); version != 2000 || len(n.store.records) != 0 || len(n.own.records) != 0 {
		t.Errorf("version %d, %d rows in the store, %d for push/pull", version, len(n.store.records), len(n.own.records))
	}
	if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: "k"}); err != nil || len(n.store.records) != 1 {
		t.Errorf("another record after them: %v, %d kept", err, len(n.store.records))
	}
}

// Pod loads are not retained for push/pull or republishing.
func TestPodLoadsAreNotRetained(t *testing.T) {
	o := testOptions(t)
	a := testFleet(t)
	o.Name, o.Identity, o.Roots = "eu-west/a", testIdentity(t, a, fleet.RoleRegion, "eu-west"), fleet.NewRoots(a)
	n := newNode(t, o)
	payload, err := wire.EncodePods("eu-west", nil, wire.Hints{})
	if err != nil {
		t.Fatal(err)
	}
	to := Audience{Role: RoleAgent, Region: "eu-west"}
	for i, member := range []string{"d1", "us-east/a", "eu-west/b"} {
		name, _, agent := strings.Cut(member, "/")
		role := fleet.RoleDirector
		if agent {
			role = fleet.RoleRegion
		}
		id := testIdentity(t, a, role, name)
		n.store.addCert(id.Cert)
		n.members.NotifyJoin(nodeOf(t, id, member))
		if got := n.Heeds(to); got != (i == 2) {
			t.Errorf("with %s: Heeds = %v", member, got)
		}
	}
	if err := n.Publish(Record{Kind: wire.Kind_PODS, Payload: payload, Audience: to}); err != nil {
		t.Fatal(err)
	}
	if len(n.store.records) != 0 || len(n.own.records) != 0 {
		t.Errorf("%d in the store, %d for push/pull", len(n.store.records), len(n.own.records))
	}
}

// A member can supersede any valid record under its own name.
func TestMemberSupersedesOwnRecords(t *testing.T) {
	for name, c := range map[string]struct{ epoch, version, wantEpoch, wantVersion uint64 }{
		"before":     {1, 0, 1, 1},
		"same epoch": {1, 9, 2, 1},
		"higher":     {7, 3, 8, 1},
		"last epoch": {wire.MaxEpoch - 1, 5, wire.MaxEpoch - 1, 6},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			saved := &savedEpoch{}
			o.Epochs = saved
			n := newNode(t, o)
			n.advanceEpoch(c.epoch, c.version)
			if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: "k"}); err != nil {
				t.Fatal(err)
			}
			env, err := wire.DecodeEnvelope(n.store.raw(recordKey{role: fleet.RoleDirector, kind: wire.Kind_RECORD, origin: "d1", key: "k"}))
			if err != nil {
				t.Fatal(err)
			}
			body, err := wire.DecodeBody(env.GetBody())
			if err != nil || body.GetEpoch() != c.wantEpoch || body.GetVersion() != c.wantVersion || saved.last != c.wantEpoch {
				t.Errorf("body %v, error %v, saved epoch %d", body, err, saved.last)
			}
			// A restart must still find a valid epoch.
			o.Registry, o.Transport = nil, testOptions(t).Transport
			if epoch, _ := newNode(t, o).own.currentVersion(); epoch != min(c.wantEpoch+1, wire.MaxEpoch-1) {
				t.Errorf("epoch %d after a restart", epoch)
			}
		})
	}
}

type savedEpoch struct{ last uint64 }

func (e *savedEpoch) Load() (uint64, error)  { return e.last, nil }
func (e *savedEpoch) Save(last uint64) error { e.last = last; return nil }

// An overloaded agent publishes valid statuses and logs each clamped field once.
func TestClamp(t *testing.T) {
	for name, c := range map[string]struct {
		maxSlots int
		slots    core.MilliSlots
	}{
		"granted":  {8, core.Slots(8)},
		"no limit": {0, wire.MaxSlots},
		"huge":     {math.MaxInt32, wire.MaxSlots},
	} {
		t.Run(name, func(t *testing.T) {
			a := testFleet(t)
			grant := testIdentity(t, a, fleet.RoleRegion, "eu-west").Cert.Grant
			grant.MaxSlots = c.maxSlots
			id, err := a.Issue(fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: grant, Lifetime: time.Hour}, start)
			if err != nil {
				t.Fatal(err)
			}
			var log bytes.Buffer
			o := testOptions(t)
			o.Name, o.Identity, o.Roots, o.Logger = "eu-west/a", id, fleet.NewRoots(a), slog.New(slog.NewTextHandler(&log, nil))
			n := newNode(t, o)
			over := core.ModelStatus{
				Slots: math.MaxInt64, InFlight: math.MaxUint32, Queued: math.MaxUint32, Wait: math.MaxInt64, TTFT: core.MicrosOf(25 * time.Hour),
			}
			s := core.Status{Region: "eu-west", Endpoints: grant.Endpoints, Models: []core.ModelStatus{over, over, {Name: "c", InFlight: 3}}}
			s.Models[0].Name, s.Models[1].Name = "a", "b"
			for range 3 {
				if err := n.PublishStatus(s); err != nil {
					t.Fatal(err)
				}
			}
			if s.Models[0].Slots != math.MaxInt64 {
				t.Error("the caller's status was changed")
			}
			n.sendHeartbeat()
			got := n.Snapshot().Reports[0].Status
			if err := grant.AllowsStatus(got); err != nil {
				t.Error(err)
			}
			want := core.ModelStatus{
				Name: "b", Slots: c.slots, InFlight: wire.MaxRequests, Queued: wire.MaxRequests,
				Wait: core.MicrosOf(time.Hour), TTFT: core.MicrosOf(time.Hour),
			}
			if got.Models[1] != want || got.Models[2].InFlight != 3 {
				t.Errorf("published %+v\nwant      %+v", got.Models[1], want)
			}
			if lines := strings.Count(log.String(), "figure="); lines != 5 {
				t.Errorf("%d lines, want one for each of 5 kinds:\n%s", lines, log.String())
			}
		})
	}
}
