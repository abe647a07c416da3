package director

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// unlikeRegions has chat everywhere, code in a and b, large only in b, and small only in c, which has little room for chat.
func unlikeRegions() *world {
	return newWorld().
		region("a", 0, model("chat", 100, 10, 0), model("code", 20, 2, 0)).
		region("b", 4, model("chat", 100, 0, 0), model("code", 100, 0, 0), model("large", 100, 10, 0)).
		region("c", 9, model("chat", 2, 0, 0), model("small", 100, 1, 0))
}

type requestsByModel = map[core.ModelName]int64

// sends sets a cell's recent requests.
func (w *world) sends(cell core.CellID, requests requestsByModel) *world {
	d := &w.in.Demand
	if d.Uses == nil {
		d.Uses = map[core.ModelName]map[core.CellID]int64{}
		d.Cells = map[core.ModelName]map[core.CellID]int64{}
		d.Mix = requestsByModel{}
	}
	for m, n := range requests {
		if d.Uses[m] == nil {
			d.Uses[m] = map[core.CellID]int64{}
			d.Cells[m] = map[core.CellID]int64{}
		}
		d.Uses[m][cell] = 1000 * n
		d.Cells[m][cell] = n
		d.Mix[m] += n
	}
	return w
}

func TestApexFollowsACellsRequests(t *testing.T) {
	codeFails := func(w *world) { w.status("a").Model("code").Failing = core.Whole }
	for name, c := range map[string]struct {
		requests    requestsByModel // from the cell at a
		change      func(*world)
		region      core.RegionID
		least, most int // of 256 buckets
		reason      string
	}{
		"no requests":               {nil, nil, "a", 256, 256, "nearest that can serve"},
		"a local model":             {requestsByModel{"chat": 50}, nil, "a", 256, 256, "nearest that can serve"},
		"a few remote requests":     {requestsByModel{"large": 5}, nil, "a", 256, 256, ""},
		"steady remote requests":    {requestsByModel{"large": 7}, nil, "b", 256, 256, "models that a cannot serve"},
		"half are remote":           {requestsByModel{"chat": 500, "large": 500}, nil, "a", 256, 256, ""},
		"just over half are remote": {requestsByModel{"chat": 490, "large": 510}, nil, "b", 1, 20, ""},
		"most are remote":           {requestsByModel{"chat": 350, "large": 650}, nil, "b", 256, 256, ""},
		"remote in two regions":     {requestsByModel{"chat": 200, "large": 400, "small": 400}, nil, "a", 256, 256, ""},
		"the rest would come back":  {requestsByModel{"code": 300, "small": 700}, nil, "a", 256, 256, ""},
		"no room for the rest":      {requestsByModel{"chat": 2000, "small": 8000}, nil, "c", 30, 44, ""},
		"the only copy is drained": {requestsByModel{"large": 500}, func(w *world) {
			w.orders(override.Override{Do: override.Drain, Region: "b"})
		}, "a", 256, 256, ""},
		"a second model fails":  {requestsByModel{"chat": 850, "code": 150}, codeFails, "b", 256, 256, "a nearer region fails"},
		"a rare model fails":    {requestsByModel{"chat": 950, "code": 50}, codeFails, "a", 256, 256, "nearest that can serve"},
		"an unused model fails": {requestsByModel{"chat": 10}, codeFails, "a", 256, 256, ""},
		"a rare model with long requests fails": {requestsByModel{"chat": 990, "code": 10}, func(w *world) {
			codeFails(w)
			w.status("a").Model("chat").Residence = 50_000
			w.status("a").Model("code").Residence = 5_000_000
		}, "b", 256, 256, ""},
		"the busy model fails before any request is counted": {nil, func(w *world) {
			w.status("a").Model("chat").Failing = core.Whole
		}, "b", 256, 256, ""},
		"a second model fails, and the main one is full elsewhere": {requestsByModel{"chat": 850, "code": 150}, func(w *world) {
			codeFails(w)
			w.sends("c4", requestsByModel{"chat": 8500}).status("b").Model("chat").InFlight = 100
		}, "a", 256, 256, ""},
		"a second model fails, and the main one has no other copy": {requestsByModel{"chat": 850, "code": 150}, func(w *world) {
			codeFails(w)
			w.status("b").Models = w.status("b").Models[1:]
		}, "a", 256, 256, ""},
		"a second model has crashed": {requestsByModel{"chat": 850, "code": 150}, func(w *world) {
			w.status("a").Model("code").Pods = core.PodCounts{Ejected: 1}
		}, "b", 256, 256, ""},
		"a second model is scaled to zero": {requestsByModel{"chat": 850, "code": 150}, func(w *world) {
			*w.status("a").Model("code") = model("code", 0, 0, 0)
		}, "a", 256, 256, ""},
		"a second model needs twice its room": {requestsByModel{"chat": 8500, "code": 1500}, func(w *world) {
			w.status("a").Model("code").InFlight = 17
			w.status("b").Model("code").InFlight = 17
		}, "b", 120, 136, "overflow"},
	} {
		w := unlikeRegions().sends("c9", requestsByModel{"small": 100_000}).sends("c0", c.requests)
		if c.change != nil {
			c.change(w)
		}
		e, _ := Explain(w.plan(epoch), core.Apex, client(0, 0))
		if got := e.Shares[c.region]; got < c.least || got > c.most {
			t.Errorf("%s: shares %v, want %d to %d in %s", name, e.Shares, c.least, c.most, c.region)
		}
		if got := e.Decision.Candidates[0].Reason; !strings.Contains(got, c.reason) {
			t.Errorf("%s: reason %q, want %q", name, got, c.reason)
		}
	}
}

func TestApexIgnoresLookups(t *testing.T) {
	for _, hosts := range [][]Host{nil, {{Label: "@", Only: []core.RegionID{"a", "b", "c"}}}} {
		w := unlikeRegions().sends("c0", requestsByModel{"chat": 5000})
		w.in.Hosts = hosts
		w.in.Demand.Hosts = map[string]int64{"@": million}
		w.status("a").Model("chat").InFlight = 80
		w.status("b").Model("chat").InFlight = 80
		for _, key := range []core.ModelName{core.Apex, "/@", "small"} {
			w.in.Demand.Cells[key] = map[core.CellID]int64{"c4": 100_000}
		}
		table := w.plan(epoch).At("@")
		if overflow, monitor := share(table, core.Apex, 0, "b"), share(table, core.Apex, 4, "b"); overflow < 110 || monitor != 256 {
			t.Errorf("hosts %v: b has %d buckets of the busy cell, and %d of the one that only looks up", hosts, overflow, monitor)
		}
	}
}

func TestApexOfOneModelIsThatModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		for _, x := range []int32{0, 3, 8} { // no cell is halfway between neighbors
			w.region(core.RegionID(fmt.Sprint("r", x)), x, model("llama", rapid.IntRange(1, 100).Draw(t, "slots"), rapid.Uint32Range(1, 150).Draw(t, "load"), 0))
			w.sends(client(int(x), 0).Cell, requestsByModel{"llama": rapid.Int64Range(0, 500).Draw(t, "requests")})
		}
		table := w.plan(epoch)
		for cell := range 10 {
			for _, r := range table.Regions {
				got, want := share(table, core.Apex, cell, r.ID), share(table, "llama", cell, r.ID)
				if max(got-want, want-got) > 1 {
					t.Fatalf("cell %d has %d buckets in %s, want %d", cell, got, r.ID, want)
				}
			}
		}
	})
}

// TestApexIsSteadyForUnlocatedClients changes the mix of two models whose slots are divided differently.
func TestApexIsSteadyForUnlocatedClients(t *testing.T) {
	w := newWorld().
		region("a", 0, model("chat", 100, 5, 0), model("code", 20, 2, 0)).
		region("b", 4, model("chat", 30, 5, 0), model("code", 100, 2, 0))
	unlocated := core.Client{Cell: core.UnknownCell}
	before, _ := Explain(w.plan(epoch), core.Apex, unlocated)
	for chat := int64(0); chat <= 100; chat += 10 {
		w.sends(core.UnknownCell, requestsByModel{"chat": chat, "code": 100 - chat})
		if e, _ := Explain(w.plan(epoch), core.Apex, unlocated); !maps.Equal(e.Shares, before.Shares) {
			t.Errorf("with %d%% chat: shares %v, before %v", chat, e.Shares, before.Shares)
		}
	}
}

func TestWeightsHoldBehindAPrivateResolver(t *testing.T) {
	const steady = -1
	weighted := []policy.Choice{{Region: "a", Weight: 80}, {Region: "b", Weight: 20}}
	elsewhere, err := policy.Build([]policy.Policy{
		{Name: "geo", Kind: policy.Geo, To: []policy.Choice{{Policy: "weighted", Places: []string{"US"}}}},
		{Name: "weighted", Kind: policy.Weighted, To: weighted},
	}, "geo")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		policy  *policy.Tree
		weight  core.Permille // of a
		percent int           // of the answers that name a first
	}{
		"no rules":                  {nil, core.Whole, steady},
		"a weight of zero":          {nil, 0, steady},
		"a latency policy":          {tree(t, policy.Latency, policy.Choice{Region: "a"}, policy.Choice{Region: "b"}), core.Whole, steady},
		"weights for another place": {elsewhere, core.Whole, steady},
		"a weighted policy":         {tree(t, policy.Weighted, weighted...), core.Whole, 80},
		"an operator's weight":      {nil, 300, 10},
	} {
		w := regionsOnALine(10).orders(override.Override{Do: override.Weight, Region: "a", Weight: c.weight})
		if c.policy != nil {
			w.in.Hosts = []Host{{Label: "api", Policy: c.policy}}
		}
		table := w.plan(epoch).At("api")
		for _, m := range []core.ModelName{"llama", core.Apex} {
			answers := map[core.RegionID]int{}
			for turn := range uint64(100) {
				answers[first(table, m, core.Client{Unit: client(0, 0).Unit, Cell: core.UnknownCell, Turn: 1 + turn})]++
			}
			isRight := max(answers["a"]-c.percent, c.percent-answers["a"]) <= 3
			if c.percent == steady {
				isRight = len(answers) == 1
			}
			if !isRight {
				t.Errorf("%s, model %q: answers %v", name, m, answers)
			}
		}
	}
}
