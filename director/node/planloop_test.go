package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// TestPlanUrgencyAndGeneration checks when plans are urgent and when the answer generation changes.
func TestPlanUrgencyAndGeneration(t *testing.T) {
	type step struct {
		what    string
		after   time.Duration
		do      func(*rig)
		planned bool
		urgent  bool
		newGen  bool
		verdict string // of all changes: "region:before→after"
		first   string // where Britain is sent for llama
	}
	beat := func(r *rig) { r.publishAll(nil) }
	load := func(r *rig) {
		r.publish("ap-northeast", func(s *core.Status) { s.Models[0].InFlight, s.Models[0].Queued = 24, 36 })
	}
	pods := func(n uint16) func(*rig) {
		return func(r *rig) {
			r.publishAll(nil)
			r.publish("eu-west", func(s *core.Status) { s.Models[0].Pods = core.PodCounts{Ready: n, Gone: 3 - n} })
		}
	}
	drain := func(on bool) func(*rig) {
		return func(r *rig) {
			r.publishAll(nil)
			r.publish("eu-west", func(s *core.Status) { s.Draining = on })
		}
	}
	probe := func(failed, answered int) func(*rig) {
		return func(r *rig) { r.probe("eu-west", failed, answered) }
	}
	silence := func(r *rig) { // of eu-west
		for _, id := range []core.RegionID{"us-east", "ap-northeast"} {
			r.publish(id, nil)
		}
	}
	for _, c := range []struct {
		what  string
		steps []step
	}{
		{"no region", []step{
			{what: "a world of nothing", planned: true, newGen: true, first: "nothing"},
			{what: "nothing new", after: controller.JudgeEvery, first: "nothing"},
			{what: "the first regions", do: func(r *rig) {
				r.region("us-east", virginia, serves("llama", 24, 0)).region("eu-west", dublin, serves("llama", 24, 0)).
					region("ap-northeast", tokyo, serves("llama", 24, 0))
			}, planned: true, urgent: true, newGen: true, verdict: "ap-northeast:unknown→ready eu-west:unknown→ready us-east:unknown→ready", first: atEU},
		}},
		{"beats change nothing", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "100 ms", after: controller.JudgeEvery, do: beat, first: atEU},
			{what: "load alone waits", after: controller.JudgeEvery, do: load, first: atEU},
			{what: "for the next plan", after: controller.PlanEvery, do: beat, planned: true, newGen: true, first: atEU},
			{what: "and again", after: controller.PlanEvery, do: beat, planned: true, first: atEU},
		}},
		{"pods come and go", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "one goes: load waits", after: controller.JudgeEvery, do: pods(2), first: atEU},
			{what: "the last goes", after: controller.JudgeEvery, do: pods(0), planned: true, urgent: true, newGen: true, first: atUS},
			{what: "one is back", after: controller.JudgeEvery, do: pods(1), planned: true, urgent: true, newGen: true, first: atEU},
		}},
		{"a drain and its end", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "drained", after: controller.JudgeEvery, do: drain(true), planned: true, urgent: true, newGen: true, verdict: "eu-west:ready→draining", first: atUS},
			{what: "stays so", after: controller.JudgeEvery, do: beat, first: atUS},
			{what: "undrained", after: controller.JudgeEvery, do: drain(false), planned: true, urgent: true, newGen: true, verdict: "eu-west:draining→ready", first: atEU},
		}},
		{"a region is lost and comes back", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "one failed probe is nothing", after: controller.JudgeEvery, do: probe(1, 0), first: atEU},
			{what: "two are something", after: controller.JudgeEvery, do: probe(2, 0), planned: true, urgent: true, newGen: true, verdict: "eu-west:ready→degraded", first: atEU},
			{what: "three statuses are missed", after: 1800 * time.Millisecond, do: silence, planned: true, first: atEU},
			{what: "four are", after: controller.JudgeEvery, do: silence, planned: true, urgent: true, newGen: true, verdict: "eu-west:degraded→lost", first: atUS},
			{what: "one probe answers", after: controller.JudgeEvery, do: probe(0, 1), first: atUS},
			{what: "two do", after: controller.JudgeEvery, do: probe(0, 2), planned: true, urgent: true, newGen: true, verdict: "eu-west:lost→ready", first: atUS},
			{what: "its status is back, and full confidence", after: controller.JudgeEvery, do: beat, planned: true, urgent: true, first: atUS},
			{what: "it has stayed for a while", after: 15 * time.Second, do: beat, planned: true, newGen: true, first: atEU},
		}},
		{"a gateway hangs beside a gossip that lives", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "seven probes fail", after: controller.JudgeEvery, do: probe(7, 0), planned: true, urgent: true, newGen: true, verdict: "eu-west:ready→degraded", first: atEU},
			{what: "eight do: it is shunned at once", after: controller.JudgeEvery, do: probe(8, 0), planned: true, urgent: true, newGen: true, first: atUS},
		}},
		{"an endpoint moves", []step{
			{what: "begin", do: begin, planned: true, urgent: true, newGen: true, verdict: "*", first: atEU},
			{what: "to another port", after: controller.JudgeEvery, do: func(r *rig) {
				r.publish("eu-west", func(s *core.Status) { s.Endpoints[0].Port = 8443 })
			}, planned: true, urgent: true, newGen: true, first: atEU},
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			r := newRig(t)
			a := &answerer{zone: canonical("inference.test"), now: func() time.Time { return r.now }, state: &r.state}
			r.decided = func(core.ModelName, core.CellID, int64) {}
			gen := uint64(0)
			for _, s := range c.steps {
				r.now = r.now.Add(s.after)
				if s.do != nil {
					s.do(r)
				}
				r.changes = nil
				before := r.state.Load()
				r.step(r.now)
				if planned := r.state.Load() != before; planned != s.planned || planned != (len(r.changes) == 1) {
					t.Fatalf("%s: planned = %v with %d callbacks, want %v", s.what, planned, len(r.changes), s.planned)
				}
				if s.planned {
					checkChange(t, s.what, r.changes[0], s.urgent, s.verdict)
				}
				if got := a.Generation(); (got != gen) != s.newGen {
					t.Errorf("%s: generation %d after %d", s.what, got, gen)
				}
				gen = a.Generation()
				answer, _, _ := a.Lookup("llama.inference.test.", dnsserver.Client{Prefix: british})
				if first(answer) != s.first {
					t.Errorf("%s: Britain is sent to %s, want %s", s.what, first(answer), s.first)
				}
			}
		})
	}
}

// begin sets up three regions with spare capacity.
func begin(r *rig) {
	r.region("us-east", virginia, serves("llama", 24, 0)).region("eu-west", dublin, serves("llama", 24, 0)).
		region("ap-northeast", tokyo, serves("llama", 24, 0))
}

func checkChange(t *testing.T, what string, c controller.Change, urgent bool, verdicts string) {
	t.Helper()
	if c.Urgent != urgent {
		t.Errorf("%s: urgent is %v", what, c.Urgent)
	}
	if c.Table == nil {
		t.Errorf("%s: no table", what)
	}
	var got []string
	for _, v := range c.Verdicts {
		got = append(got, string(v.Region)+":"+v.Before.String()+"→"+v.State.String())
	}
	if all := strings.Join(got, " "); verdicts != "*" && all != verdicts {
		t.Errorf("%s: verdicts %q, want %q", what, all, verdicts)
	}
}

// TestDemandMovesThePlan raises a country's demand above its nearest region's capacity, then removes it.
func TestDemandMovesThePlan(t *testing.T) {
	r := newRig(t).region("us-east", virginia, serves("llama", 24, 0)).region("eu-west", dublin, serves("llama", 24, 25))
	a := r.answers()
	shareOf := func() int {
		e, _ := director.Explain(r.state.Load().table, "llama", r.set.geo.Locate(british.Addr()))
		return e.Shares["us-east"]
	}
	for range 5000 {
		a.Lookup("llama.inference.test.", dnsserver.Client{Prefix: british})
	}
	r.publishAll(nil)
	r.after(controller.PlanEvery)
	if got := shareOf(); got < 40 || got > 60 { // of 25 requests it has room for 20
		t.Errorf("%d of 256 British clients are sent to us-east", got)
	}
	r.publishAll(func(s *core.Status) { s.Models[0].InFlight, s.Models[0].Queued = 0, 0 })
	r.after(time.Hour)
	if got := shareOf(); got != 0 {
		t.Errorf("%d of 256 British clients are still sent to us-east after an hour of silence", got)
	}
}

// TestPlanLoopTriggers checks that probes, gossip and the timer each trigger a step.
func TestPlanLoopTriggers(t *testing.T) {
	r := newRig(t)
	begin(r)
	virtualtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		probed, heard := make(chan struct{}), make(chan struct{})
		started := time.Now()
		ended := make(chan error, 1)
		go func() {
			ended <- r.run(ctx, probed, heard, func() time.Time { return epoch.Add(time.Since(started)) })
		}()
		plans := func() int {
			synctest.Wait()
			r.mu.Lock()
			defer r.mu.Unlock()
			return len(r.changes)
		}
		if got := plans(); got != 1 {
			t.Fatalf("%d plans at the start", got)
		}
		r.probe("eu-west", 2, 0)
		probed <- struct{}{}
		if got := plans(); got != 2 || time.Since(started) != 0 {
			t.Errorf("%d plans after a probe, %v later", got, time.Since(started))
		}
		r.publish("us-east", func(s *core.Status) { s.Draining = true })
		heard <- struct{}{}
		if got := plans(); got != 3 {
			t.Errorf("%d plans after a status", got)
		}
		r.publish("us-east", func(s *core.Status) { s.Draining = false })
		<-time.After(controller.JudgeEvery)
		if got := plans(); got != 4 {
			t.Errorf("%d plans after JudgeEvery", got)
		}
		<-time.After(controller.PlanEvery)
		if got := plans(); got != 5 {
			t.Errorf("%d plans after PlanEvery", got)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// TestIgnoredRTTWarning checks that operators are warned when a region's client RTTs are ignored.
func TestIgnoredRTTWarning(t *testing.T) {
	r, all := three(t), prometheus.NewRegistry()
	r.metrics = newMetrics(all)
	r.measured = func() controller.Measured {
		return controller.Measured{Reaches: []core.Reach{
			{Cell: "JP", Region: "eu-west", RTT: 800, Blocks: 64}, {Cell: "GB", Region: "eu-west", RTT: 800, Blocks: 32},
			{Cell: "US", Region: "us-east", RTT: 31_000, Blocks: 64},
		}}
	}
	r.step(r.now)
	w := r.state.Load()
	if got := rttWarning(w.latency, "eu-west"); !strings.Contains(got, "agent.location") {
		t.Errorf("warning for the region behind a load balancer = %q", got)
	}
	if got := rttWarning(w.latency, "us-east"); got != "" {
		t.Errorf("unexpected warning for a region with plausible RTTs: %q", got)
	}
	found, err := all.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sum := 0.0
	for _, f := range found {
		if f.GetName() == "rhumb_director_geo_built_timestamp_seconds" && f.GetMetric()[0].GetGauge().GetValue() != float64(w.geo.Built().Unix()) {
			t.Errorf("the map is of %v, and not of %v", w.geo.Built(), f.GetMetric())
		}
		if f.GetName() == "rhumb_director_region_doubted" {
			for _, m := range f.GetMetric() {
				sum += m.GetGauge().GetValue()
			}
		}
	}
	if sum != 1 {
		t.Errorf("%g regions are doubted by the metric, want 1", sum)
	}
}

// TestDrainArrivalWindow checks the arrival window of immediate and gradual drains.
func TestDrainArrivalWindow(t *testing.T) {
	r := three(t)
	drain := override.Override{Do: override.Drain, Region: "eu-west", Owner: "alice", Reason: "a test", At: override.Next(epoch, 0), Expires: epoch.Add(time.Hour)}
	for _, tt := range []struct {
		over, after, want time.Duration
	}{{0, 5 * time.Second, 15 * time.Second}, {0, time.Minute, 0}, {time.Minute, 5 * time.Second, 75 * time.Second}} {
		drain.Over = tt.over
		r.issued = []override.Override{drain}
		r.now = epoch
		r.after(tt.after)
		w := r.state.Load()
		if got, drains := w.drainArrivalWindow("eu-west", r.now); !drains || got != tt.want {
			t.Errorf("%v after a drain over %v: %v, %v, want %v", tt.after, tt.over, got, drains, tt.want)
		}
		if _, drains := w.drainArrivalWindow("us-east", r.now); drains {
			t.Error("us-east is drained, too")
		}
	}
}
