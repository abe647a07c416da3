package spill

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

// helper is a target that helps, and has ten requests on two pods.
func helper(id core.RegionID) core.SpillTarget {
	t := room(id, 8)
	t.IsHelper, t.RTT = true, 70_000
	t.Status = &core.ModelStatus{Name: "llama", Pods: core.PodCounts{Ready: 2}, Slots: core.Slots(16), InFlight: 10, Residence: 8_000_000}
	return t
}

// describeEU returns the only target, after a row that arrives at now.
func describeEU(s *Spiller, now time.Time, req core.Query) soonest.Region {
	s.Heard(now, rowFrom("us", "llama", helper("eu")))
	targets, _ := s.Targets(now, &req, nil)
	if len(targets) == 0 {
		return soonest.Region{}
	}
	return targets[0]
}

func TestTargetsCountWhatWasSentSinceTheReport(t *testing.T) {
	s, req := usAgent("us/a", known(nil)), core.Query{Request: core.Request{Model: "llama"}}
	s.agents = 2
	describeEU(s, epoch, req)
	for range 4 {
		s.Spill(epoch, req, false)
	}
	eu := describeEU(s, at(100), req)
	if eu.Requests != 18 || eu.Sent != 8 || eu.HasSlot || eu.Wait != 1500*time.Millisecond || eu.RTT != 70*time.Millisecond {
		t.Errorf("after each of two agents has used its budget: %+v", eu)
	}
	if eu = describeEU(s, at(5000), req); eu.Requests != 10 || eu.Sent != 8 || !eu.HasSlot {
		t.Errorf("once the report includes those requests: %+v", eu)
	}
}

func TestNoRequestJoinsTheQueueOfASilentOrRefusingRegion(t *testing.T) {
	req, full := core.Query{Request: core.Request{Model: "llama"}}, helper("eu")
	full.Budget = 0
	mayQueue := func(s *Spiller, now time.Time) bool {
		s.Heard(now, rowFrom("us", "llama", full))
		return s.describeLoadLocked(now, &req, &full, 0).MayQueue
	}
	s := usAgent("us/a", known(nil))
	if !mayQueue(s, epoch) {
		t.Error("a region that is only full has no place in its queue")
	}
	forSlot, _ := s.Spill(epoch, req, true)
	forSlot.Done(epoch, core.Outcome{End: core.EndNotStarted})
	if !mayQueue(s, epoch) {
		t.Error("a region that has only refused a slot has no place in its queue")
	}
	for _, sent := range []int{0, 300} { // the second refusal doubles the pause
		lease, _ := s.Join(at(sent), req, "eu")
		lease.Done(at(sent), core.Outcome{End: core.EndNotStarted})
	}
	if mayQueue(s, at(700)) || !mayQueue(s, at(900)) {
		t.Error("want no place in the queue during the pause after a refusal, and one afterwards")
	}
	full.Status.Failing = core.Whole - 1
	if mayQueue(s, at(5000)) {
		t.Error("a request may wait for silent pods")
	}
}

func TestOnlyACurrentTargetHelpsRequestsOfNormalPriority(t *testing.T) {
	s, req := usAgent("us/a", known(nil)), core.Query{Request: core.Request{Model: "llama"}}
	if !describeEU(s, epoch, req).IsHelper || describeEU(s, epoch, core.Query{Request: core.Request{Model: "llama", Class: core.ClassLow}}).IsHelper {
		t.Error("want help only for the request of normal priority")
	}
	if targets, areCurrent := s.Targets(at(4000), &req, nil); areCurrent || targets[0].IsHelper {
		t.Errorf("without directors: %+v", targets)
	}
}

// BenchmarkTargets shows whether a request's cost grows with the fleet.
func BenchmarkTargets(b *testing.B) {
	for _, size := range []int32{20, 200} {
		places := map[core.RegionID]int32{}
		for i := range size {
			places[core.RegionID(fmt.Sprint("r", i))] = i / 2
		}
		fleet := known(places)()
		s := usAgent("us/a", func() core.Snapshot { return fleet })
		s.Heard(epoch, rowFrom("us", "llama", helper("r1"), helper("r2"), helper("r3"), helper("r4")))
		req, into := core.Query{Request: core.Request{Model: "llama"}}, make([]soonest.Region, 0, 4)
		b.Run(fmt.Sprint(size, " regions"), func(b *testing.B) {
			for b.Loop() {
				s.Targets(epoch, &req, into)
			}
		})
	}
}
