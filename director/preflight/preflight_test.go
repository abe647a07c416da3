package preflight

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// fleet returns three regions of 100 slots with the given loads.
func fleet(load ...uint32) director.Inputs {
	var all []core.Report
	for i, n := range load {
		id := core.RegionID([]string{"eu", "us", "ap"}[i])
		all = append(all, core.Report{Heard: noon, Status: &core.Status{
			Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Version: 1, Location: core.Location{Lon: int32(i) * 60_000_000},
			Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id) + ".test", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
			Models:    []core.ModelStatus{{Name: "llama", Slots: core.Slots(100), InFlight: n, Pods: core.PodCounts{Ready: 1}}},
		}})
	}
	in := director.Inputs{Snapshot: core.NewSnapshot(all), Cells: []core.Cell{{ID: "GB", Known: true, Weight: 1}, {ID: core.UnknownCell}}, TTL: 20 * time.Second}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	return in
}

// bound adds a host restricted to one region.
func bound(in director.Inputs, only core.RegionID) director.Inputs {
	in.Hosts = []director.Host{{Label: "here", Model: "llama", Only: []core.RegionID{only}}}
	return in
}

// TestPinned pins a share of 150 requests to eu, which has 85 planned and 100 slots.
func TestPinned(t *testing.T) {
	in := fleet(50, 50, 50)
	for _, tt := range []struct {
		to   core.RegionID
		part float64
		want string
	}{
		{"eu", 0, ""},
		{"eu", 0.08, ""},
		{"eu", 0.5, "eu would be at 160 % of its capacity for llama"},
		{"mars", 0.5, ""},
	} {
		if got := Text(Pinned(in, noon, tt.to, map[core.ModelName]float64{"llama": tt.part})); got != tt.want {
			t.Errorf("%g to %s: %q, want %q", tt.part, tt.to, got, tt.want)
		}
	}
}

// frozen returns in with the plan frozen at before.
func frozen(before, in director.Inputs) director.Inputs {
	before.Verdicts = director.Judge(before, noon)
	_, in.Control = director.Plan(before, noon)
	in.Overrides = []override.Override{{Do: override.Freeze, Owner: "bob", Reason: "a test", At: override.Next(noon, 0), Expires: noon.Add(time.Hour)}}
	return in
}

func TestTry(t *testing.T) {
	say := func(o override.Override) override.Override {
		o.Owner, o.Reason, o.At, o.Expires = "alice", "a test", override.Next(noon, 0), noon.Add(time.Hour)
		return o
	}
	drain := say(override.Override{Do: override.Drain, Region: "eu"})
	for _, tt := range []struct {
		name  string
		in    director.Inputs
		order override.Override
		want  string
	}{
		{"there is room", fleet(50, 50, 50), drain, ""},
		{"there is none", fleet(80, 80, 80), drain, "ap would be at 120 % of its capacity for llama; us would be at 120 % of its capacity for llama"},
		{"the last one", fleet(10), drain, "no region would be left for llama: its clients would still go to drained regions"},
		{"already overloaded", fleet(150, 150, 150), say(override.Override{Do: override.Freeze}), ""},
		{"the plan was frozen at a lower load", frozen(fleet(10, 10, 10), fleet(80, 80, 80)), drain, "us would be at 240 % of its capacity for llama"},
		{"the last one of a host", bound(fleet(10, 10, 10), "eu"), drain, "no region would be left for the host here: its clients would still go to drained regions"},
		{"all to one", fleet(50, 50, 50), say(override.Override{Do: override.Pin, Model: "llama", Region: "us"}), "us would be at 150 % of its capacity for llama"},
	} {
		_, strains := NewBaseline(tt.in, noon).Try(tt.order)
		if got := Text(strains); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}
