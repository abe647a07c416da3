package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// demands returns the demand metric by model.
func demands(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Error(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		if f.GetName() == "rhumb_scale_demand_slots" {
			for _, m := range f.GetMetric() {
				out[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
	}
	return out
}

// inUse is the demand for a model that has no request now, but has had one or may have.
const inUse = 0.001

// waitForDemand waits until a site's demand for llama is as given.
func (s *site) waitForDemand(slots float64) {
	s.t.Helper()
	rhumbtest.Eventually(s.t, testTimeout, func() bool {
		got, ok := demands(s.t, s.opts.Registry)["llama"]
		return ok && got == slots
	}, fmt.Sprintf("%s has a demand of %v slots", s.opts.Region, slots))
}

// TestDemandOfARegion has clients of two regions, one of which loses its pods:
// its demand stays that of its clients, which also count in the region that serves them.
func TestDemandOfARegion(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us := m.start(m.options("us-east", "llama"))
	eu := m.start(m.options("eu-west", "llama"))
	const forever = 100_000 // tokens
	open := func(s *site, n int) (end func()) {
		t.Helper()
		var all []*stream
		for i := range n {
			x, err := s.open("llama", fmt.Sprint(s.opts.Region, i), forever)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, x)
		}
		return func() {
			for _, x := range all {
				_ = x.res.Body.Close()
			}
		}
	}
	us.waitForDemand(inUse)
	eu.waitForDemand(inUse)
	endEU := open(eu, 4)
	endUS := open(us, 3)
	us.waitForDemand(3)
	eu.waitForDemand(4)
	endUS()
	us.waitForDemand(inUse)

	for _, p := range us.pods {
		p.Crash()
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return !us.ready() }, "us-east has no pod left")
	row := spillRowFrom("us-east", "llama", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	endUS = open(us, 5)
	us.waitForDemand(5)
	eu.waitForDemand(9)
	// The spilled requests still occupy eu-west's pods.
	var busy uint32
	for _, model := range eu.pool.Models(time.Now(), nil) {
		busy += model.InFlight + model.Queued
	}
	if busy != 9 {
		t.Errorf("%d requests in eu-west, want 4 of its own and 5 of us-east", busy)
	}
	endUS()
	us.waitForDemand(inUse)
	eu.waitForDemand(4)
	row.Diverted = core.Slots(6)
	m.sends(us, row)
	us.waitForDemand(6)
	endEU()
	eu.waitForDemand(inUse)
	if in := eu.local.Places.SpilledIn.Counts(); len(in) != 0 {
		t.Errorf("counted as from elsewhere to the end: %v", in)
	}
}

// silentSource is a source that never emits.
type silentSource struct{ podChannel }

// TestDemandIsAbsentWhileUnknown checks that the series is absent before the
// first count, until all sources have reported, and when counts are stale.
func TestDemandIsAbsentWhileUnknown(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, _ := m.options("us-east", "llama")
	o.Sources = []discovery.Source{silentSource{}, silentSource{}}
	o.Linger = 0
	a, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	none := func(when string) {
		t.Helper()
		if got := demands(t, o.Registry); len(got) != 0 {
			t.Errorf("%s: %v", when, got)
		}
	}
	none("before it runs")
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	rhumbtest.Eventually(t, testTimeout, func() bool { return a.facts.Load() != nil }, "the agent counts")
	none("before a source has reported")
	a.found(0, nil)
	a.requestPublish()
	before := time.Now()
	rhumbtest.Eventually(t, testTimeout, func() bool { return a.facts.Load().At.After(before) }, "it counts again")
	none("before the other source has reported")
	a.found(1, nil)
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(demands(t, o.Registry)) == 1 }, "there is a demand")
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}

	// The counts stand still from here on.
	at := a.facts.Load().At
	for age, want := range map[time.Duration]int{0: 1, scale.MaxAge: 1, scale.MaxAge + 1: 0} {
		registry := prometheus.NewRegistry()
		registry.MustRegister(&demand{facts: a.facts.Load, now: func() time.Time { return at.Add(age) }})
		if got := demands(t, registry); len(got) != want {
			t.Errorf("%v after the last count: %v", age, got)
		}
	}
}

// TestDemandIncludesQueuedRequests checks that queued requests count as demand when all
// pods are down and there is no spillover target.
func TestDemandIncludesQueuedRequests(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	s := m.start(m.options("eu-west", "llama"))
	for _, p := range s.pods {
		p.Crash()
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return !s.ready() }, "no pod is left")
	ctx, leave := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(func() {
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url("/v2/models/llama/generate"), strings.NewReader(unaryPrompt("q", 1)))
			if err != nil {
				t.Error(err)
				return
			}
			if res, err := s.client.Do(r); err == nil {
				_ = res.Body.Close()
			}
		})
	}
	s.waitForDemand(3)
	leave()
	clients.Wait()
	s.waitForDemand(inUse)
}

// TestDemandWithoutPods checks that queued and refused requests count as demand
// in a region with no pods.
func TestDemandWithoutPods(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, _ := m.options("us-east", "llama")
	setPods(t, &o, nil)
	o.Admit.Bound = 3
	var skipped atomic.Int64
	o.Now = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
	s := m.start(o, nil)
	s.waitForDemand(0)
	asking, stop := context.WithCancel(t.Context())
	defer stop()
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(func() {
			req, err := http.NewRequestWithContext(asking, http.MethodPost, s.url("/v2/models/llama/generate"), strings.NewReader(unaryPrompt("q", 3)))
			if err != nil {
				t.Error(err)
				return
			}
			if res, err := s.client.Do(req); err == nil {
				_ = res.Body.Close()
				t.Errorf("answered with %s", res.Status)
			}
		})
	}
	s.waitForDemand(3)
	for range 2 {
		if res, text, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("q", 3)); err != nil || res.StatusCode != http.StatusServiceUnavailable {
			t.Fatalf("one too many: %v %s", err, text)
		}
	}
	s.waitForDemand(5)
	stop()
	clients.Wait()
	s.waitForDemand(2)
	skipped.Store(int64(admit.RefusedFor))
	s.waitForDemand(inUse)
	skipped.Add(int64(scale.InUseFor))
	s.waitForDemand(0)
}

// A short request is over before the agent next counts its requests. Health checks, the agent's or a client's, are no use.
func TestShortRequestKeepsDemandAboveZero(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("us-east", "llama")
	var skipped atomic.Int64
	o.Now = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
	s := m.start(o, pods)
	s.waitForDemand(inUse)
	skipped.Add(int64(scale.InUseFor))
	s.waitForDemand(0)
	demandAfter := func(method, path, body string) float64 {
		t.Helper()
		if res, text, err := s.do(method, s.url(path), body); err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v %s", path, err, text)
		}
		ended := o.Now()
		rhumbtest.Eventually(t, testTimeout, func() bool { return s.facts.Load().At.After(ended) }, "the agent counts again")
		return demands(t, o.Registry)["llama"]
	}
	if got := demandAfter(http.MethodGet, "/v2/models/llama/ready", ""); got != 0 {
		t.Errorf("a demand of %v after a health check", got)
	}
	if got := demandAfter(http.MethodPost, "/v2/models/llama/generate", unaryPrompt("q", 1)); got == 0 {
		t.Error("no demand after a request")
	}
}

// An agent that starts without pods knows their model only from the directors.
func TestDemandForAModelThatLeftBeforeTheAgentStarted(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 0
	s := m.start(m.options("eu-west"))
	m.sends(s, spillRowFrom("eu-west", "llama"))
	rhumbtest.Eventually(t, testTimeout, func() bool { return s.spill.Knows("llama") }, "the plan arrives")
	var client sync.WaitGroup
	defer client.Wait()
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	client.Go(func() {
		req, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.url("/v2/models/llama/generate"), strings.NewReader(unaryPrompt("a", 1)))
		if res, err := s.client.Do(req); err == nil {
			_ = res.Body.Close()
		}
	})
	s.waitForDemand(1)
	leave()
	s.waitForDemand(inUse)
}
