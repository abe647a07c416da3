package node

import (
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestPlannerStateRoundTrip checks that planner state survives encoding.
func TestPlannerStateRoundTrip(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	said := director.Shared{
		Plan: 7, By: "ns1", Common: []core.ModelName{"llama"}, Steady: []core.RegionID{"eu-west"},
		Known: []director.Known{{Region: "eu-west", Model: "mistral", Listed: now.Add(-time.Hour)}},
		Asked: director.Demand{
			Cells: map[core.ModelName]map[core.CellID]int64{"llama": {"GB": 7000}}, Mix: map[core.ModelName]int64{"llama": 9000}, Hosts: map[string]int64{"chat": 250_000},
		},
	}
	if heard := encodeAndDecode(t, &said, now); !reflect.DeepEqual(heard, said) {
		t.Errorf("got  %+v\nwant %+v", heard, said)
	}
}

// TestFrozenUsesReachPeers checks that a frozen apex is shared.
func TestFrozenUsesReachPeers(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	uses := map[core.ModelName]map[core.CellID]int64{"llama": {"GB": 7000}}
	sent := encodeControl(&director.Shared{Plan: 7, Basis: &director.Basis{Demand: director.Demand{Uses: uses}}}, now, true)
	control, _ := director.Control{}.Adopt(decodeControl(sent, "ns1"))
	sent.Basis.Asked.Uses[0].Cell++
	if _, err := wire.EncodeControl(sent); err == nil {
		t.Error("a count for an unlisted cell was accepted")
	}
	if !reflect.DeepEqual(control.Basis.Demand.Uses, uses) {
		t.Errorf("got %v, want %v", control.Basis.Demand.Uses, uses)
	}
}

// encodeAndDecode encodes s at sent, and decodes it.
func encodeAndDecode(t *testing.T, s *director.Shared, sent time.Time) director.Shared {
	t.Helper()
	b, err := wire.EncodeControl(encodeControl(s, sent, false))
	if err != nil {
		t.Fatal(err)
	}
	c, err := wire.DecodeControl(b)
	if err != nil {
		t.Fatal(err)
	}
	return decodeControl(c, s.By)
}
