package spill

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/listing"
	"github.com/rhumb-lb/rhumb/internal/names"
	"github.com/rhumb-lb/rhumb/internal/remotequeue"
	"github.com/rhumb-lb/rhumb/regions"
)

func TestOnlyAClosedLastCopyIsExpectedBack(t *testing.T) {
	fleet := regions.NewSnapshot([]regions.Report{{Heard: epoch, Status: &regions.Status{
		Agent: "eu/a", Region: "eu", Draining: true, Endpoints: []regions.Endpoint{{Host: "eu"}},
		Models: []regions.ModelStatus{{Name: "llama", Pods: regions.PodCounts{Ready: 1}}},
	}}})
	for end, want := range map[regions.End]bool{regions.EndPodLost: true, regions.EndNotStarted: false} {
		spiller := New(Options{Region: "us", Agent: "us/a", Snapshot: func() regions.Snapshot { return fleet }})
		s := remotequeue.Attach(spiller, func() *names.Table { return names.Of("eu", listing.Model{Name: "llama"}) })
		req := regions.Request{Model: "llama"}
		lease, ok := s.Forward(epoch, req)
		if !ok {
			t.Fatal("the drained region takes no request")
		}
		lease.Done(epoch, regions.Outcome{End: end})
		soon, late := s.Expects(epoch.Add(30*time.Second), req), s.Expects(epoch.Add(time.Minute), req)
		if soon != want || late {
			t.Errorf("after %v, it is expected at 30 s: %t, and at 60 s: %t", end, soon, late)
		}
	}
}
