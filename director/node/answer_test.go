package node

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// The first IPv4 addresses of the regions of three, in the order of their making.
const (
	atUS = "192.0.2.1"
	atEU = "192.0.2.2"
	atAP = "192.0.2.3"
)

// british and japanese are clients with a region near them.
var british, japanese = from("81.2.69.160"), from("133.242.0.1")

// first is the first address of an answer.
func first(a *dnsserver.Answer) string {
	if a == nil || len(a.Targets) == 0 || len(a.Targets[0].Addrs) == 0 {
		return "nothing"
	}
	return a.Targets[0].Addrs[0].String()
}

func TestLookup(t *testing.T) {
	r := three(t, director.Host{Label: "chat", Model: "llama"}, director.Host{Label: "api", Model: core.Apex})
	r.publishAll(func(s *core.Status) { s.Models[0].InFlight = 0 }) // load would shorten the TTL
	a := r.answers()
	for _, c := range []struct {
		name   string // relative to the zone
		client netip.Prefix
		want   dnsserver.Result
		addr   string // the first of the answer; empty for texts
		fixed  bool   // the same for everybody
	}{
		{name: "", client: british, want: dnsserver.Found, addr: atEU},
		{name: "", client: from("8.8.8.8"), want: dnsserver.Found, addr: atUS},
		{name: "chat", client: british, want: dnsserver.Found, addr: atEU},
		{name: "api", client: british, want: dnsserver.Found, addr: atEU},
		{name: "mistral", client: british, want: dnsserver.Found, addr: atEU},
		{name: "mistral", client: japanese, want: dnsserver.Found, addr: atUS}, // Tokyo has none, and cables to Dublin go round Asia
		{name: "llama", client: british, want: dnsserver.NotFound},             // it is called chat
		{name: "eu-west.region", client: japanese, want: dnsserver.Found, addr: atEU, fixed: true},
		{name: "eu-west.route", client: japanese, want: dnsserver.Found, addr: atEU, fixed: true},
		{name: "_triton-http._tcp", client: british, want: dnsserver.Found, addr: atEU},
		{name: "_triton-grpc._tcp.mistral", client: japanese, want: dnsserver.Found, addr: atUS},
		{name: "_triton-grpc._tcp.gpt", client: british, want: dnsserver.NotFound},
		{name: "_triton-grpc._tcp.route", client: british, want: dnsserver.NotFound},
		{name: "_triton-grpc._udp.mistral", client: british, want: dnsserver.NotFound},
		{name: "_triton-grpc.mistral", client: british, want: dnsserver.NotFound},
		{name: "_tcp.mistral", client: british, want: dnsserver.Empty},
		{name: "_tcp", client: british, want: dnsserver.Empty},
		{name: "_tcp.gpt", client: british, want: dnsserver.NotFound},
		{name: "route", client: japanese, want: dnsserver.Found, addr: "192.0.2.53", fixed: true},
		{name: "region", client: british, want: dnsserver.Empty},
		{name: "_why", client: british, want: dnsserver.Found},
		{name: "_why.chat", client: british, want: dnsserver.Found},
		{name: "_why.mistral", client: british, want: dnsserver.Found},
		{name: "_why.route", client: british, want: dnsserver.NotFound},
		{name: "_why.llama", client: british, want: dnsserver.NotFound},
		{name: "gpt", client: british, want: dnsserver.NotFound},
		{name: "sa-east.region", client: british, want: dnsserver.NotFound},
		{name: "x.chat", client: british, want: dnsserver.NotFound},
		{name: "eu-west", client: british, want: dnsserver.NotFound},
		{name: "x.eu-west.region", client: british, want: dnsserver.NotFound},
	} {
		name := strings.TrimPrefix(c.name+".inference.test.", ".")
		answer, scope, result := a.Lookup(name, dnsserver.Client{Prefix: c.client})
		if result != c.want {
			t.Errorf("%s: %v, want %v", name, result, c.want)
			continue
		}
		if (answer != nil) != (result == dnsserver.Found) {
			t.Errorf("%s: %v with the answer %v", name, result, answer)
		}
		if c.addr != "" && first(answer) != c.addr {
			t.Errorf("%s for %s: %s, want %s", name, c.client, first(answer), c.addr)
		}
		if c.addr != "" && (answer.TTL != 20*time.Second || answer.Stale) {
			t.Errorf("%s: TTL %v, stale %v", name, answer.TTL, answer.Stale)
		}
		if c.fixed != (scope == 0) && result == dnsserver.Found {
			t.Errorf("%s: scope %d", name, scope)
		}
	}
}

// TestAnswersNameFailovers checks that HTTPS and SRV answers list the next two usable regions by priority, with
// names, addresses and ports.
func TestAnswersNameFailovers(t *testing.T) {
	r := three(t)
	ask := func() string {
		t.Helper()
		answer, _, _ := r.answers().Lookup("llama.inference.test.", dnsserver.Client{Prefix: british})
		var names []string
		for i, target := range answer.Targets {
			if int(target.Priority) != i+1 || target.Port != 443 || len(target.Addrs) != 2 || !slices.Equal(target.ALPN, []string{"h2"}) {
				t.Errorf("target %d: %+v", i, target)
			}
			names = append(names, strings.TrimSuffix(target.Name, ".region"))
		}
		return strings.Join(names, " ")
	}
	if got := ask(); got != "eu-west us-east ap-northeast" {
		t.Errorf("three regions: %s", got)
	}
	r.region("ap-south", core.Location{Lat: 19_070_000, Lon: 72_870_000}, serves("llama", 24, 0))
	r.after(time.Second)
	if got := ask(); got != "eu-west us-east ap-south" {
		t.Errorf("four regions: %s", got)
	}
	r.publish("us-east", func(s *core.Status) {
		s.Models = []core.ModelStatus{serves("mistral", 24, 0), {Name: "llama", Slots: core.Slots(24)}}
	})
	r.after(time.Second)
	if got := ask(); strings.Contains(got, "us-east") {
		t.Errorf("a region without pods for the model is named: %s", got)
	}
}

func TestWhy(t *testing.T) {
	a := three(t).answers()
	answer, scope, _ := a.Lookup("_why.llama.inference.test.", dnsserver.Client{Prefix: british})
	if scope != 24 || answer.TTL != 0 || len(answer.Targets) != 0 {
		t.Errorf("scope %d, TTL %v, targets %v", scope, answer.TTL, answer.Targets)
	}
	text := strings.Join(answer.TXT, "\n")
	for _, want := range []string{"director=ns1", "client=81.2.69.0/24", "cell=GB", "region=eu-west", "rtt=32ms", "reason=nearest"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	again, _, _ := a.Lookup("_why.llama.inference.test.", dnsserver.Client{Prefix: from("81.2.69.1")})
	if !slices.Equal(answer.TXT, again.TXT) {
		t.Errorf("two clients in one prefix got\n%s\nand\n%s", answer.TXT, again.TXT)
	}
}

// TestBeforeTheFirstSync checks that an unsynced director first withholds answers, then serves configured names,
// and never denies unknown ones.
func TestBeforeTheFirstSync(t *testing.T) {
	r := newRig(t, director.Host{Label: "chat", Model: "llama"})
	a := r.answers()
	names := []string{"", "chat.", "route.", "region.", "mistral.", "eu-west.region.", "_why.", "gpt.", "_acme-challenge.gpt."}
	for _, c := range []struct {
		what string
		at   time.Duration
		do   func()
		want []dnsserver.Result
	}{
		{"just started", 0, nil, []dnsserver.Result{
			dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready}},
		{"still hoping", firstSync - time.Millisecond, nil, []dnsserver.Result{
			dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready, dnsserver.Unready}},
		{"alone", firstSync, nil, []dnsserver.Result{
			dnsserver.Unsure, dnsserver.Unsure, dnsserver.Found, dnsserver.Empty, dnsserver.Unsure, dnsserver.Unsure, dnsserver.Unsure, dnsserver.Unsure, dnsserver.NotFound}},
		{"received a region's status", firstSync + time.Second, func() { r.region("eu-west", dublin, serves("llama", 8, 0)) }, []dnsserver.Result{
			dnsserver.Found, dnsserver.Found, dnsserver.Found, dnsserver.Empty, dnsserver.NotFound, dnsserver.Found, dnsserver.Found, dnsserver.NotFound, dnsserver.NotFound}},
	} {
		r.now = epoch.Add(c.at)
		if c.do != nil {
			c.do()
		}
		r.step(r.now)
		for i, name := range names {
			if _, _, got := a.Lookup(name+"inference.test.", dnsserver.Client{Prefix: british}); got != c.want[i] {
				t.Errorf("%s: %q is %v, want %v", c.what, name, got, c.want[i])
			}
		}
	}
	// Syncing ends the wait early, except for denials.
	early := newRig(t).region("eu-west", dublin, serves("llama", 8, 0))
	complete := false
	early.complete = func() bool { return complete }
	for _, denial := range []dnsserver.Result{dnsserver.Unsure, dnsserver.NotFound} {
		if _, _, got := early.answers().Lookup("llama.inference.test.", dnsserver.Client{Prefix: british}); got != dnsserver.Found {
			t.Errorf("synced at once, complete %v: %v", complete, got)
		}
		if _, _, got := early.answers().Lookup("mistral.inference.test.", dnsserver.Client{Prefix: british}); got != denial {
			t.Errorf("unknown name, complete %v: %v", complete, got)
		}
		complete = true
		early.now = early.now.Add(controller.PlanEvery)
		early.step(early.now)
	}
}

// TestHealthNeverHidesAName checks that a known name has addresses in every health state.
func TestHealthNeverHidesAName(t *testing.T) {
	names := []string{"", "llama.", "mistral.", "eu-west.region.", "ap-northeast.route.", "route.", "_why.", "_why.mistral."}
	drained := func(s *core.Status) { s.Draining = true }
	empty := func(s *core.Status) {
		for i := range s.Models {
			m := &s.Models[i]
			m.Pods, m.Slots, m.InFlight, m.Queued = core.PodCounts{Gone: 3}, 0, 0, 0
		}
	}
	for _, c := range []struct {
		what  string
		do    func(*rig)
		stale bool // a guess
	}{
		{"all is well", func(*rig) {}, false},
		{"all are lost", func(r *rig) {
			for id := range r.reports {
				r.probe(id, 2, 0)
			}
			r.now = r.now.Add(time.Hour)
		}, true},
		{"all are drained", func(r *rig) { r.publishAll(drained) }, false},
		{"no pod anywhere", func(r *rig) { r.publishAll(empty) }, true},
		{"none can be connected to", func(r *rig) {
			for id := range r.reports {
				r.probe(id, 100, 0)
			}
		}, false},
		{"no status, but answers", func(r *rig) {
			for id := range r.reports {
				r.probe(id, 0, 5)
			}
			r.now = r.now.Add(time.Hour)
		}, false},
		{"drained, empty and lost", func(r *rig) {
			r.publish("us-east", drained)
			r.publish("eu-west", empty)
			r.probe("ap-northeast", 9, 0)
			r.now = r.now.Add(time.Second)
			r.reports["ap-northeast"] = core.Report{Status: r.reports["ap-northeast"].Status, Heard: r.now.Add(-time.Hour)}
		}, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			r := three(t)
			a := r.answers()
			c.do(r)
			r.after(controller.PlanEvery)
			for _, name := range names {
				for _, client := range []netip.Prefix{british, japanese, from("2001:db8::1"), from("10.0.0.1")} {
					answer, _, result := a.Lookup(name+"inference.test.", dnsserver.Client{Prefix: client})
					if result != dnsserver.Found {
						t.Fatalf("%q for %s: %v", name, client, result)
					}
					switch {
					case strings.HasPrefix(name, "_why"):
						if len(answer.TXT) == 0 {
							t.Errorf("%q for %s is empty", name, client)
						}
					case first(answer) == "nothing":
						t.Errorf("%q for %s is empty", name, client)
					case !strings.Contains(name, "ro") && !strings.Contains(name, "region") && answer.Stale != c.stale:
						t.Errorf("%q for %s: stale is %v", name, client, answer.Stale)
					}
				}
			}
		})
	}
}

// TestEqualDecisionsShareAnswer checks answer identity, on which the packed reply cache relies.
func TestEqualDecisionsShareAnswer(t *testing.T) {
	r := three(t)
	a := r.answers()
	r.decided = func(core.ModelName, core.CellID, int64) {} // demand would move the split
	names := []string{"", "llama.", "eu-west.region.", "route."}
	clients := []netip.Prefix{british, from("81.2.69.1"), japanese, from("2001:db8::1")}
	look := func() (out []*dnsserver.Answer) {
		for _, name := range names {
			for _, client := range clients {
				answer, _, _ := a.Lookup(name+"inference.test.", dnsserver.Client{Prefix: client})
				out = append(out, answer)
			}
		}
		return out
	}
	const askers = 8
	var all [askers][]*dnsserver.Answer
	var wg sync.WaitGroup
	for i := range askers {
		wg.Go(func() { all[i] = look() })
	}
	wg.Wait()
	for i := range askers {
		if !slices.Equal(all[i], all[0]) {
			t.Fatal("two lookups in one routing state got different answers")
		}
	}
	if all[0][0] == all[0][2] {
		t.Error("Britain and Japan have one answer")
	}
	gen := a.Generation()
	r.publishAll(nil)
	r.after(controller.PlanEvery)
	if a.Generation() != gen {
		t.Error("another generation of the same table")
	}
	r.publishAll(func(s *core.Status) { s.Draining = s.Region == "eu-west" })
	r.after(controller.PlanEvery)
	if a.Generation() == gen {
		t.Error("the generation stays when a region is drained")
	}
	if again := look(); again[0] == all[0][0] {
		t.Error("an answer outlived its routing state")
	}
}

// TestAnswersCachedPerGeneration keeps answers over plans that change nothing,
// and makes new ones with a new generation.
func TestAnswersCachedPerGeneration(t *testing.T) {
	r := three(t)
	r.after(controller.PlanEvery)
	a := r.answers()
	r.decided = func(core.ModelName, core.CellID, int64) {} // demand would change the plan
	ask := func() *dnsserver.Answer {
		answer, _, _ := a.Lookup("llama.inference.test.", dnsserver.Client{Prefix: british})
		return answer
	}
	r.publishAll(nil)
	r.after(controller.PlanEvery)
	gen, before := a.Generation(), ask()
	r.publishAll(nil)
	r.after(controller.PlanEvery)
	if a.Generation() != gen || ask() != before {
		t.Errorf("generation %d became %d, the answer is the same: %v", gen, a.Generation(), ask() == before)
	}
	r.publish("eu-west", func(s *core.Status) { s.Draining = true })
	r.after(controller.JudgeEvery)
	if a.Generation() == gen || ask() == before {
		t.Error("a drain left generation or answer as they were")
	}
}
