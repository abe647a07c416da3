package lastcopy

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// site is a region with ten slots for each model.
type site struct {
	models                             []listing.Model
	load                               uint32
	geographies                        []string
	isUndescribed, isDrained, hasNoPod bool
}

func (s *site) status(id core.RegionID) *core.Status {
	out := &core.Status{
		Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Version: 1, Geographies: s.geographies, Draining: s.isDrained,
		Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id) + ".test", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
	}
	for _, m := range s.models {
		entry := core.ModelStatus{Name: m.Name, Slots: core.Slots(10), InFlight: s.load, Pods: core.PodCounts{Ready: 1}}
		if s.hasNoPod {
			entry = core.ModelStatus{Name: m.Name}
		}
		out.Models = append(out.Models, entry)
	}
	return out
}

// try checks an override of us.
func try(do override.Do, eu, us site, hosts ...director.Host) *adminapi.GameDay {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	in := director.Inputs{
		Snapshot: core.NewSnapshot([]core.Report{{Heard: now, Status: eu.status("eu")}, {Heard: now, Status: us.status("us")}}),
		Cells:    []core.Cell{{ID: "GB", Known: true, Weight: 1}, {ID: core.UnknownCell}}, Hosts: hosts,
	}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	after, strains := preflight.NewBaseline(in, now).Try(override.Override{Do: do, Region: "us", At: override.Next(now, 0), Expires: now.Add(time.Hour)})
	trial := Trial{
		Targets: []core.RegionID{"us"}, After: after, Hosts: hosts,
		Names: names.Build(names.Sources{Agents: []names.Source{
			{Region: "eu", Listing: &listing.Listing{Models: eu.models}, Described: !eu.isUndescribed},
			{Region: "us", Listing: &listing.Listing{Models: us.models}, Described: !us.isUndescribed},
		}}, now),
		HasPods: func(id core.RegionID, m core.ModelName) bool { return roster.HasPods(nil, in.Snapshot.Region(id), m) },
	}
	return trial.Check(strains)
}

var (
	chat    = []listing.Model{{Name: "chat", Versions: []int64{1}, Contexts: []int64{4096}}}
	withBig = []listing.Model{{Name: "big"}, chat[0]}
)

func TestFindsLastCopies(t *testing.T) {
	plain := site{models: chat, load: 1}
	for _, c := range []struct {
		eu, us site
		hosts  []director.Host
		want   string
	}{
		{plain, plain, nil, ""},
		{site{models: withBig}, plain, nil, ""},
		{site{models: chat, isUndescribed: true}, plain, nil, ""},
		{plain, site{models: withBig}, nil, "the model big"},
		{site{models: chat, hasNoPod: true}, plain, nil, "the model chat"},
		{plain, site{models: []listing.Model{chat[0], {Name: "legal", Base: "chat"}}}, nil, "the adapter legal"},
		{plain, site{models: []listing.Model{{Name: "chat", Versions: []int64{1, 2}}}}, nil, "version 2 of chat"},
		{plain, site{models: []listing.Model{{Name: "chat", Contexts: []int64{2048}}}}, nil, ""},
		{plain, site{models: []listing.Model{{Name: "chat", Contexts: []int64{8192}}}}, nil, "chat with a context of 8192 tokens"},
		{site{models: []listing.Model{{Name: "chat"}}, isUndescribed: true}, plain, nil, ""},
		{plain, site{models: chat, geographies: []string{"usa"}}, []director.Host{{Label: "here", Geographies: []string{"usa"}}}, "chat in the geography usa"},
		{plain, plain, []director.Host{{Label: "here", Model: "chat", Only: []core.RegionID{"us"}}}, "chat at the host here"},
	} {
		got := try(override.Drain, c.eu, c.us, c.hosts...)
		var copies []string
		for _, last := range got.LastCopies {
			copies = append(copies, last.What)
		}
		if strings.Join(copies, "; ") != c.want || len(got.CutOffs)+len(got.Overloads) > 0 || len(got.ConfinedHosts) != len(c.hosts) {
			t.Errorf("%+v, want %q", got, c.want)
		}
	}
}

func TestRefusesHarm(t *testing.T) {
	for want, eu := range map[string]site{
		"eu would be at 160 % of its capacity for chat": {models: chat, load: 8},
		"no region would be left":                       {models: chat, isDrained: true},
		"eu has not described its models":               {models: chat, isUndescribed: true},
	} {
		got := try(override.Drain, eu, site{models: withBig, load: 8})
		if reasons := slices.Concat(got.Overloads, got.CutOffs); len(reasons) != 1 || !strings.Contains(reasons[0], want) {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

func TestAllowsWeightOnLastCopy(t *testing.T) {
	if got := try(override.Weight, site{models: chat}, site{models: withBig, load: 8}); len(got.CutOffs)+len(got.Overloads)+len(got.LastCopies) > 0 {
		t.Errorf("%+v", got)
	}
}
