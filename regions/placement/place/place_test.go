package place_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const llama = core.ModelName("llama")

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func at(ms int) time.Time { return epoch.Add(time.Duration(ms) * time.Millisecond) }

// podsOf is a pool of pods for llama with so many slots each, all of them ready.
func podsOf(slots int, ids ...core.PodID) *pool.Pool {
	p := pool.New(pool.DefaultOptions())
	var all []core.Pod
	for i, id := range ids {
		all = append(all, core.Pod{
			ID: id, HTTP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 8000),
			Models: []core.PodModel{{Name: llama, Slots: slots}},
		})
	}
	p.SetPods(epoch, all)
	for _, id := range ids {
		p.SetChecks(epoch, id, llama, verdict.Checks{Finding: verdict.Passing})
	}
	return p
}

// elsewhere is a fake Spiller.
type elsewhere struct {
	placetest.NoTargets
	room  []core.RegionID
	knows []core.ModelName
	must  []bool // argument of each call
}

func (e *elsewhere) Knows(m core.ModelName) bool { return slices.Contains(e.knows, m) }

func (e *elsewhere) HasTarget(_ time.Time, req core.Query) bool { return e.Knows(req.Model) }

func (e *elsewhere) Spill(_ time.Time, req core.Query, must bool) (place.SpillLease, bool) {
	e.must = append(e.must, must)
	if len(e.room) == 0 || slices.Contains(req.ExcludedRegions, e.room[0]) {
		return nil, false
	}
	to := region(e.room[0])
	e.room = e.room[1:]
	return to, true
}

func (e *elsewhere) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := e.Spill(now, req, true)
	return &place.QueueLease{SpillLease: lease}, ok
}

type region core.RegionID

func (r region) Region() core.RegionID { return core.RegionID(r) }
func (region) Uploaded(time.Time)      {}

func (r region) Endpoint() core.Endpoint {
	return core.Endpoint{Scheme: "https", Host: string(r), Port: 443}
}
func (r region) Done(time.Time, core.Outcome) {}

func word(v admit.TryResult, s *place.Search) string {
	switch v {
	case admit.Wait:
		return "wait"
	case admit.Pass:
		return "pass"
	default:
		to, why := s.Found()
		if to.None() {
			return why.String()
		}
		return to.String()
	}
}

// TestSingleAttempt has one request try once.
func TestSingleAttempt(t *testing.T) {
	there := func(knows ...core.ModelName) func() place.Spiller {
		return func() place.Spiller { return &elsewhere{room: []core.RegionID{"eu"}, knows: knows} }
	}
	full := func() place.Spiller { return &elsewhere{knows: []core.ModelName{llama}} }
	none := func() place.Spiller { return nil }
	long := admit.QueueState{Waiting: 9, Overflow: true}
	for what, c := range map[string]struct {
		slots int // of the only pod; without one 0
		busy  bool
		spill func() place.Spiller
		req   core.Query
		line  admit.QueueState
		guest core.RegionID // source of a running spilled-in request
		want  string
		known bool
	}{
		"a pod":                             {slots: 1, spill: there(llama), want: "pod a", known: true},
		"a busy pod":                        {slots: 1, busy: true, spill: there(llama), want: "wait", known: true},
		"a busy pod, a long line":           {slots: 1, busy: true, spill: there(llama), line: long, want: "region eu", known: true},
		"likewise, but that sends here":     {slots: 1, busy: true, spill: there(llama), line: long, guest: "eu", want: "wait", known: true},
		"likewise, and another does":        {slots: 1, busy: true, spill: there(llama), line: long, guest: "ap", want: "region eu", known: true},
		"no pod, and that sends here":       {slots: 1, spill: there(llama), req: core.Query{Request: core.Request{Frontend: core.GRPC}}, guest: "eu", want: "region eu", known: true},
		"likewise, and no region has room":  {slots: 1, busy: true, spill: full, line: long, want: "wait", known: true},
		"a busy pod, and one had failed":    {slots: 1, busy: true, spill: none, req: core.Query{Tried: []core.PodID{"z"}}, want: "pass", known: true},
		"a guest's pod":                     {slots: 1, spill: there(llama), req: core.Query{Request: core.Request{From: "ap"}}, want: "pod a", known: true},
		"a guest, a busy pod":               {slots: 1, busy: true, spill: there(llama), req: core.Query{Request: core.Request{From: "ap"}}, line: long, want: "full", known: true},
		"a guest, no pod for it":            {slots: 1, spill: there(llama), req: core.Query{Request: core.Request{From: "ap", Frontend: core.GRPC}}, want: "no-port", known: true},
		"no pod for it":                     {slots: 1, spill: there(llama), req: core.Query{Request: core.Request{Frontend: core.GRPC}}, want: "region eu", known: true},
		"no pod for it, no region has room": {slots: 1, spill: full, req: core.Query{Request: core.Request{Frontend: core.GRPC}}, want: "pass", known: true},
		"no pod for it anywhere":            {slots: 1, spill: func() place.Spiller { return nil }, req: core.Query{Request: core.Request{Frontend: core.GRPC}}, want: "no-port", known: true},
		"unknown":                           {spill: none, want: "unknown-model"},
		"unknown there, too":                {spill: func() place.Spiller { return &elsewhere{} }, want: "unknown-model"},
		"a guest of an unknown one":         {spill: there(), req: core.Query{Request: core.Request{From: "ap"}}, want: "unknown-model"},
		"a guest of one known there":        {spill: there(llama), req: core.Query{Request: core.Request{From: "ap"}}, want: "no-pod"},
		"unknown here":                      {spill: there(llama), want: "region eu", known: true},
		"unknown here, no room there":       {spill: full, want: "pass"},
	} {
		pods := podsOf(c.slots, []core.PodID{"a"}[:min(c.slots, 1)]...)
		if c.busy {
			pods.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
		}
		guests := &place.SpilledIn{}
		if c.guest != "" {
			guests.Count(epoch, &core.Request{Model: llama, From: c.guest}, 1)
		}
		c.req.Model = llama
		s := place.Search{Places: &place.Places{Pool: pods, Spill: c.spill(), SpilledIn: guests}, Query: &c.req, ResumeWait: time.Second}
		s.Begin(epoch)
		if got := word(s.Try(epoch, c.line), &s); got != c.want || s.Known() != c.known {
			t.Errorf("%s: %s, known %v, want %s, %v", what, got, s.Known(), c.want, c.known)
		}
	}
}

// TestARequestOverTime walks one request through its attempts.
func TestARequestOverTime(t *testing.T) {
	type step struct {
		at   int    // ms
		do   string // "begin", "try", "lost POD", "cut POD" on a kept connection, "other POD": another than that
		want string
	}
	for what, c := range map[string]struct {
		pods  []core.PodID
		room  []core.RegionID
		same  bool // a resumed request
		steps []step
	}{
		"pods that failed are not tried again": {pods: []core.PodID{"a", "b"}, steps: []step{
			{0, "try", "pod a"}, {1, "lost a", ""}, {2, "try", "pod b"}, {3, "lost b", ""}, {4, "try", "pass"},
		}},
		"but a second later they are": {pods: []core.PodID{"a"}, steps: []step{
			{0, "try", "pod a"}, {1, "lost a", ""}, {2, "begin", ""}, {3, "try", "pass"}, {1001, "try", "pass"}, {1002, "try", "pass"}, {1003, "try", "pod a"},
		}},
		"a kept connection does not reveal the last pod's loss, once": {pods: []core.PodID{"a"}, steps: []step{
			{0, "try", "pod a"}, {1, "cut a", ""}, {2, "begin", ""}, {2, "try", "pod a"}, {3, "lost a", ""}, {4, "begin", ""}, {5, "try", "pass"},
		}},
		"nor before another one": {pods: []core.PodID{"a", "b"}, steps: []step{
			{0, "try", "pod a"}, {1, "cut a", ""}, {2, "begin", ""}, {2, "try", "pod b"}, {3, "lost b", ""}, {4, "begin", ""}, {5, "try", "pod a"},
		}},
		"two regions are tried": {room: []core.RegionID{"eu", "ap", "us"}, steps: []step{
			{0, "try", "region eu"}, {1, "begin", ""}, {1, "try", "region ap"}, {2, "begin", ""}, {2, "try", "pass"},
			{3, "renew", ""}, {3, "begin", ""}, {3, "try", "region us"},
		}},
		"and more while there is no pod to wait for": {room: []core.RegionID{"eu", "ap", "us"}, steps: []step{
			{0, "try", "region eu"}, {1, "begin", ""}, {1, "try", "region ap"}, {2, "begin", ""}, {1000, "try", "pass"}, {1001, "try", "region us"},
		}},
		"a second opinion": {pods: []core.PodID{"a", "b"}, steps: []step{
			{0, "try", "pod a"}, {1, "other a", "pod b"}, {2, "other b", "none"}, {3, "begin", ""}, {3, "try", "pod b"},
		}},
		"the rest of an answer is looked for in its time": {pods: []core.PodID{"a"}, same: true, steps: []step{
			{0, "try", "pass"}, {999, "try", "pass"}, {1000, "try", "no-pod"},
		}},
	} {
		t.Run(what, func(t *testing.T) {
			req := core.Query{Request: core.Request{Model: llama}}
			if c.same {
				req.Fingerprint = core.Fingerprint{Version: 7}
			}
			s := place.Search{
				Places: &place.Places{Pool: podsOf(8, c.pods...), Spill: &elsewhere{room: c.room, knows: []core.ModelName{llama}}, SpilledIn: &place.SpilledIn{}},
				Query:  &req, ResumeWait: time.Second,
			}
			s.Begin(at(0))
			for _, step := range c.steps {
				now, got := at(step.at), ""
				verb, pod, _ := strings.Cut(step.do, " ")
				switch verb {
				case "begin":
					s.Begin(now)
				case "try":
					got = word(s.Try(now, admit.QueueState{}), &s)
				case "lost", "cut":
					s.Avoid(core.PodID(pod), verb == "cut")
				case "renew":
					s.Renew()
				case "other":
					got = "none"
					if to, ok := s.Another(now, core.PodID(pod)); ok {
						got = to.String()
					}
				}
				if got != step.want {
					t.Fatalf("at %d ms, %s: %q, want %q", step.at, step.do, got, step.want)
				}
			}
		})
	}
}

// TestSpillIsForcedWithoutLocalPods checks that must is set only if there is no local pod.
func TestSpillIsForcedWithoutLocalPods(t *testing.T) {
	there := &elsewhere{knows: []core.ModelName{llama}}
	pods := podsOf(1, "a")
	s := place.Search{Places: &place.Places{Pool: pods, Spill: there, SpilledIn: &place.SpilledIn{}}, Query: &core.Query{Request: core.Request{Model: llama}}}
	pods.Claim(epoch, *s.Query)
	s.Begin(epoch)
	if s.Podless() {
		t.Error("no pod, though there was no try and one is busy")
	}
	s.Try(epoch, admit.QueueState{Overflow: true})
	if s.Podless() {
		t.Error("no pod, though one is busy")
	}
	pods.SetChecks(epoch, "a", llama, verdict.Checks{Finding: verdict.NotReady})
	s.Try(epoch, admit.QueueState{})
	if !s.Podless() || !slices.Equal(there.must, []bool{false, true}) {
		t.Errorf("podless %v, called with must %v", s.Podless(), there.must)
	}
	if s.Begin(epoch); !s.Podless() {
		t.Error("a pod, though it is gone")
	}
}

func TestSpilledInRequestsOverTime(t *testing.T) {
	var g place.SpilledIn
	for i, step := range []struct {
		at     int
		from   core.RegionID
		by     int
		want   string
		counts string
	}{
		{0, "", 0, "[]", "map[]"}, {1000, "us", 2, "[us]", "map[llama:2]"}, {5999, "us", -1, "[us]", "map[llama:1]"},
		{6000, "", 0, "[]", "map[llama:1]"}, {20_000, "ap", 3, "[ap]", "map[llama:4]"}, {21_000, "us", 1, "[ap us]", "map[llama:5]"},
		{25_000, "us", -2, "[us]", "map[llama:3]"}, {26_000, "ap", -3, "[]", "map[]"},
	} {
		if step.by != 0 {
			g.Count(at(step.at), &core.Request{Model: llama, From: step.from}, step.by)
		}
		if got, counts := fmt.Sprint(g.From(at(step.at), llama)), fmt.Sprint(g.Counts()); got != step.want || counts != step.counts {
			t.Errorf("step %d: from %v, %s", i, got, counts)
		}
		if g.From(at(step.at), "mistral") != nil {
			t.Errorf("step %d: another model is hosted, too", i)
		}
	}
}

func TestQueuedRequestKeepsTryingOtherRegions(t *testing.T) {
	req := core.Query{Request: core.Request{Model: llama}}
	pods := podsOf(1, "a")
	if _, refusal := pods.Claim(at(0), req); refusal != pool.Claimed {
		t.Fatal(refusal)
	}
	peers := &elsewhere{room: []core.RegionID{"eu", "ap", "us"}, knows: []core.ModelName{llama}}
	s := place.Search{Places: &place.Places{Pool: pods, Spill: peers, SpilledIn: &place.SpilledIn{}}, Query: &req}
	for _, step := range []struct {
		ms       int
		overflow bool
		want     string
	}{
		{0, true, "region eu"},
		{1, true, "region ap"},
		{1000, true, "wait"},
		{1001, false, "wait"},
		{1001, true, "region us"},
	} {
		s.Begin(at(step.ms))
		if got := word(s.Try(at(step.ms), admit.QueueState{Overflow: step.overflow}), &s); got != step.want {
			t.Errorf("%+v: got %q", step, got)
		}
	}
}
