package impact

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// away has region a next to cell A, and b next to B.
type away struct{}

func (away) Rows([]core.Cell, []core.RegionID, []core.Location) [][]core.Micros { return nil }

func (away) Bounds() [][]core.Micros { return nil }

func (away) RTT(c core.Cell, r core.RegionID, _ core.Location) (core.Micros, core.Permille) {
	if string(c.ID) == map[core.RegionID]string{"a": "A", "b": "B"}[r] {
		return 10_000, 500
	}
	return 90_000, 500
}

// view is a world of two regions, in which 10.0.0.0/24 is in one cell and 10.1.0.0/24 in another.
func view(cells [2]core.CellID, only ...core.RegionID) *View {
	now := time.Unix(1_800_000_000, 0)
	in := director.Inputs{Latency: away{}, TTL: 20 * time.Second, Hosts: []director.Host{{Label: "chat", Model: "llama", Only: only}}}
	for _, id := range []core.CellID{"A", "B", core.UnknownCell} {
		in.Cells = append(in.Cells, core.Cell{ID: id, Known: id != core.UnknownCell, Weight: 1})
	}
	var all []core.Report
	for _, id := range []core.RegionID{"a", "b"} {
		all = append(all, core.Report{Heard: now, Status: &core.Status{
			Agent: core.AgentID(id), Region: id, Epoch: 1, Version: 1,
			Endpoints: []core.Endpoint{{Scheme: "https", Host: string(id), Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
			Models:    []core.ModelStatus{{Name: "llama", Slots: core.Slots(10), Pods: core.PodCounts{Ready: 1}}},
		}})
	}
	in.Snapshot = core.NewSnapshot(all)
	in.Verdicts = director.Judge(in, now)
	v := &View{Names: map[string]Name{"chat": {Host: "chat", Model: "llama"}, "llama": {Model: "llama"}}}
	v.Table, _ = director.Plan(in, now)
	v.Locate = func(a netip.Addr) core.Client {
		return core.Client{Unit: core.Unit(a), Cell: cells[a.As4()[1]]}
	}
	return v
}

func TestCompare(t *testing.T) {
	places := []Place{{"A", 300, netip.MustParseAddr("10.0.0.1")}, {"B", 100, netip.MustParseAddr("10.1.0.1")}}
	now := view([2]core.CellID{"A", "B"})
	gone := view([2]core.CellID{"A", "B"})
	delete(gone.Names, "llama")
	for _, c := range []struct {
		name string
		then *View
		want string
	}{
		{"the same", view([2]core.CellID{"A", "B"}), "[]"},
		{"a host keeps to one region", view([2]core.CellID{"A", "B"}, "a"), "[chat: 25 % of clients would be rerouted; the largest group is in B, moving from b to a]"},
		{"a network is elsewhere", view([2]core.CellID{"B", "B"}), "[chat: 75 % of clients would be rerouted; the largest group is in A, moving from a to b " +
			"llama: 75 % of clients would be rerouted; the largest group is in A, moving from a to b]"},
		{"a name is gone", gone, "[the DNS name llama would be removed]"},
		{"a host has no region", view([2]core.CellID{"A", "B"}, "typo"), "[chat: no region could take 100 % of clients; check the names of the regions in its rules]"},
	} {
		if got := fmt.Sprint(Compare(now, c.then, places)); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
}
