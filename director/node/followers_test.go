package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// loadAdapters replaces a region's adapters of llama with count for each prefix.
func (r *rig) loadAdapters(id core.RegionID, count int, prefixes ...string) {
	r.tb.Helper()
	g := roster.Group{Leader: "llama", Adapters: true}
	for _, prefix := range prefixes {
		for i := range count {
			g.Followers = append(g.Followers, roster.Follower{Name: core.ModelName(fmt.Sprint(prefix, "-", i))})
		}
	}
	list, err := roster.New([]roster.Group{g})
	if err != nil {
		r.tb.Fatal(err)
	}
	r.publish(id, func(s *core.Status) { s.Roster = list.ID })
	r.rosters.Add(list)
	r.rosters.Sync(r.snapshot(), r.now)
}

// wantAnswer checks the first address that a British client gets for a name.
func (r *rig) wantAnswer(name, want string) {
	r.tb.Helper()
	answer, _, _ := r.answers().Lookup(name+".inference.test.", dnsserver.Client{Prefix: british})
	if got := first(answer); got != want {
		r.tb.Errorf("%s: got %s, want %s", name, got, want)
	}
}

func TestThousandsOfNames(t *testing.T) {
	r := three(t, director.Host{Label: "private", Model: "all-7", Only: []core.RegionID{"ap-northeast"}}, director.Host{Label: "law", Model: "us-7"})
	r.loadAdapters("eu-west", 1500, "all", "eu")
	r.loadAdapters("us-east", 1500, "all", "us")
	r.loadAdapters("ap-northeast", 1500, "all", "ap")
	r.after(0)
	for name, want := range map[string]string{
		"all-1499": atEU, "eu-1499": atEU, "us-1499": atUS, "ap-0": atAP, "_triton-http._tcp.ap-1499": atAP,
		"private": atAP, "all-8": atEU, "law": atUS, "us-7": "nothing", "us-1500": "nothing",
	} {
		r.wantAnswer(name, want)
	}
	if answer, _, _ := r.answers().Lookup("_why.ap-9.inference.test.", dnsserver.Client{Prefix: british}); answer == nil || len(answer.TXT) == 0 {
		t.Error("no explanation for an adapter")
	}
	d, err := r.answers().Decide("", "ap-9", netip.MustParseAddr("81.2.69.160"))
	if err != nil || d.Model != "ap-9" || d.Candidates[0].Region != "ap-northeast" {
		t.Errorf("redirect: got %+v, %v", d, err)
	}
	w := r.state.Load()
	if planned, all := w.table.Models(), w.models(); len(planned) != 6 || len(all) != 6002 || len(w.control.Known) != 5 {
		t.Errorf("%d names have plans for %v, and directors exchange %v", len(all), planned, w.control.Known)
	}

	findings := []adminapi.Finding{{Severity: adminapi.Critical, Model: "ap-0"}}
	if w.noteSharers(findings); !strings.HasSuffix(findings[0].Detail, "and 1496 more.") {
		t.Errorf("a finding about a shared plan says %q", findings[0].Detail)
	}

	r.publishAll(nil)
	r.after(time.Second)
	if next := r.state.Load(); next == w || next.labels != w.labels {
		t.Error("a plan for the same names copies the labels")
	}

	r.publish("eu-west", func(s *core.Status) { s.Models[0].Pods = core.PodCounts{Gone: 3} })
	r.after(time.Millisecond)
	r.wantAnswer("all-1499", atUS)
}

func TestUnloadedAdaptersKeepOnlyTheirNames(t *testing.T) {
	r := three(t)
	r.loadAdapters("ap-northeast", 120, "ap")
	r.after(0)
	r.wantAnswer("ap-0", atAP)
	r.loadAdapters("ap-northeast", 0)
	r.after(time.Second)
	r.wantAnswer("ap-0", atEU)
	if planned := r.state.Load().table.Models(); len(planned) != 2 {
		t.Errorf("there are still plans for %v", planned)
	}
}

func TestHostOfAnAdapterIsNoMistake(t *testing.T) {
	hosts := []director.Host{{Label: "law", Model: "us-7"}, {Label: "typo", Model: "us-77"}}
	r := three(t, hosts...)
	r.loadAdapters("us-east", 8, "us")
	r.after(0)
	w := r.state.Load()
	if got := overview.Hosts(w.table, w.view, hosts); len(got) != 1 || got[0].Model != "us-77" {
		t.Errorf("got %+v, want only the typo", got)
	}
}

func TestReloadKeepsTheNamesOfAdapters(t *testing.T) {
	own, other := director.Host{Label: "us-7", Model: "us-7"}, director.Host{Label: "law", Model: "us-7"}
	for name, c := range map[string]struct {
		before, after []director.Host
		want          string
	}{
		"another name":      {nil, []director.Host{other}, "[the DNS name us-7 would be removed]"},
		"both names":        {nil, []director.Host{own, other}, "[]"},
		"its entry removed": {[]director.Host{own}, nil, "[]"},
	} {
		r := three(t, c.before...)
		r.loadAdapters("us-east", 8, "us")
		r.after(0)
		o := &Options{hosts: c.after, Geo: r.set.geo, TTL: r.set.ttl, Hold: r.set.hold}
		moves, _ := r.state.Load().predictMoves(o, controller.Measured{})
		if got := fmt.Sprint(moves); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A follower is known to be idle only while its region has room to report the models in use.
func TestRetiringAFollower(t *testing.T) {
	for inUse, wantRefusal := range map[int]bool{1: false, 64: true} {
		r := three(t)
		r.publish("eu-west", func(s *core.Status) {
			for i := range inUse {
				s.Models = append(s.Models, core.ModelStatus{Name: core.ModelName(fmt.Sprintf("used-%02d", i)), Arrivals: 1})
			}
		})
		r.loadAdapters("eu-west", 2, "eu")
		r.after(0)
		if uses := r.state.Load().usesOf("eu-1", time.Time{}, r.now); len(uses) > 0 != wantRefusal {
			t.Errorf("with %d models in use: got %q", inUse, uses)
		}
	}
}

func TestApexFollowsRequestsForAdapters(t *testing.T) {
	r := three(t)
	r.loadAdapters("ap-northeast", 8, "ap")
	r.measured = func() controller.Measured {
		return controller.Measured{Uses: map[core.ModelName]map[core.CellID]int64{"ap-3": {"GB": 9000}, "ap-5": {"GB": 9000}, "llama": {"GB": 9000}}}
	}
	r.after(time.Second)
	d, err := r.answers().Decide("", core.Apex, british.Addr())
	if err != nil || d.Candidates[0].Region != "ap-northeast" {
		t.Errorf("got %+v, %v", d, err)
	}
}
