package node

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// TestPlannerStateRoundTrip checks that planner state survives encoding and fits in one message for a nearly full fleet.
func TestPlannerStateRoundTrip(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	said := director.Shared{
		Plan: 7, By: "ns1", Common: []regions.ModelName{"llama"}, Steady: []regions.ID{"eu-west"},
		Known: []director.Known{{Region: "eu-west", Model: "mistral", Listed: now.Add(-time.Hour)}},
		Short: []director.ShortTTL{{Region: "eu-west", Model: "/chat", TTL: 10 * time.Second, Needed: now.Add(-time.Minute)}, {Region: "eu-west", Model: "llama", TTL: 5 * time.Second, Needed: now}},
		Asked: director.Demand{
			Cells: map[regions.ModelName]map[regions.CellID]int64{"llama": {"GB": 7000}}, Mix: map[regions.ModelName]int64{"llama": 9000}, Hosts: map[string]int64{"chat": 250_000},
		},
	}
	want := said
	want.Short = slices.Clone(said.Short)
	for i := range want.Short {
		want.Short[i].Needed = said.Short[i].Needed.Add(-agePadding * time.Second)
	}
	if heard := encodeAndDecode(t, &said, now, now); !reflect.DeepEqual(heard, want) {
		t.Errorf("got  %+v\nwant %+v", heard, want)
	}
	fresh := want.Short[1]
	for i := range 10_000 {
		said.Short = append(said.Short, director.ShortTTL{Region: "eu-west", Model: regions.ModelName("m" + time.Duration(i%100).String()), TTL: time.Second, Needed: now.Add(-2 * time.Minute)})
	}
	if heard := encodeAndDecode(t, &said, now, now); len(heard.Short) != maxShort || !slices.Contains(heard.Short, fresh) {
		t.Errorf("received %d of %d short TTLs, want %d including the most recent", len(heard.Short), len(said.Short), maxShort)
	}
}

// TestFrozenUsesReachPeers checks that a frozen apex is shared.
func TestFrozenUsesReachPeers(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	uses := map[regions.ModelName]map[regions.CellID]int64{"llama": {"GB": 7000}}
	sent := encodeControl(&director.Shared{Plan: 7, Basis: &director.Basis{Demand: director.Demand{Uses: uses}}}, now, true)
	control, _ := director.Control{}.Adopt(decodeControl(sent, "ns1", now))
	sent.Basis.Asked.Uses[0].Cell++
	if _, err := wire.EncodeControl(sent); err == nil {
		t.Error("a count for an unlisted cell was accepted")
	}
	if !reflect.DeepEqual(control.Basis.Demand.Uses, uses) {
		t.Errorf("got %v, want %v", control.Basis.Demand.Uses, uses)
	}
}

// encodeAndDecode encodes s at sent and decodes it at came.
func encodeAndDecode(t *testing.T, s *director.Shared, sent, came time.Time) director.Shared {
	t.Helper()
	b, err := wire.EncodeControl(encodeControl(s, sent, false))
	if err != nil {
		t.Fatal(err)
	}
	c, err := wire.DecodeControl(b)
	if err != nil {
		t.Fatal(err)
	}
	return decodeControl(c, s.By, came)
}

// TestSharedTTLReductionExpires checks that exchanging a reduced TTL never lowers its age, which would keep it from expiring.
func TestSharedTTLReductionExpires(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	needed := now
	a, b := director.Control{Shared: director.Shared{Plan: 1, By: "ns1"}}, director.Control{Shared: director.Shared{Plan: 1, By: "ns2"}}
	a.Short = []director.ShortTTL{{Region: "eu-west", Model: "llama", TTL: 5 * time.Second, Needed: needed}}
	for range 600 {
		now = now.Add(990 * time.Millisecond) // vary the sub-second phase
		b, _ = b.Adopt(encodeAndDecode(t, &a.Shared, now, now.Add(300*time.Millisecond)))
		a, _ = a.Adopt(encodeAndDecode(t, &b.Shared, now.Add(400*time.Millisecond), now.Add(700*time.Millisecond)))
	}
	for _, c := range []director.Control{a, b} {
		if len(c.Short) != 1 || c.Short[0].Needed.After(needed) || c.Short[0].Needed.Before(needed.Add(-3*time.Second)) {
			t.Errorf("after ten minutes %+v, want it needed at %v", c.Short, needed)
		}
	}
}
