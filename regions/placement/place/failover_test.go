package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// judgedPods is a pool with a given health.
type judgedPods struct {
	*pool.Pool
	diverts, working bool
}

func (p judgedPods) ShouldDivert(time.Time, core.ModelName) bool      { return p.diverts }
func (p judgedPods) RespondedRecently(time.Time, core.ModelName) bool { return p.working }

// judgedPeers is a Spiller with a given health.
type judgedPeers struct {
	elsewhere
	working bool
}

func (p *judgedPeers) HasWorkingTarget(time.Time, core.Query) bool { return p.working }

func TestSilentRegionSendsSpilledRequestsBack(t *testing.T) {
	for name, c := range map[string]struct {
		diverts, working, peerWorks bool
		want                        string
	}{
		"silent":            {diverts: true, peerWorks: true, want: "no-pod"},
		"silent everywhere": {diverts: true, want: "pod a"},
		"recovering":        {diverts: true, working: true, peerWorks: true, want: "pod a"},
		"idle":              {peerWorks: true, want: "pod a"},
	} {
		places := &place.Places{Pool: judgedPods{podsOf(1, "a"), c.diverts, c.working}, Spill: &judgedPeers{working: c.peerWorks}}
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama, From: "ap"}}}
		if got := word(s.Try(epoch, admit.QueueState{}), s); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestErrorWaitsForAFullPeerOnlyIfTheModelIsFailing(t *testing.T) {
	for _, failing := range []bool{false, true} {
		pods := judgedPods{podsOf(2, "a"), failing, true}
		places := &place.Places{Pool: pods, Spill: &elsewhere{knows: []core.ModelName{llama}}, SpilledIn: &place.SpilledIn{}}
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}}}
		s.Queued(epoch, 30*time.Second)
		lease, _ := pods.Claim(epoch, *s.Query)
		if _, retry := s.AfterError(epoch, place.Place{Pod: lease}, true); retry != failing {
			t.Fatalf("failing: %t; retried: %t", failing, retry)
		}
		if !failing {
			continue
		}
		if got := word(s.Try(at(4999), admit.QueueState{}), s); got != "pass" {
			t.Errorf("within 5 s: got %s, want a wait", got)
		}
		if got := word(s.Try(at(5000), admit.QueueState{}), s); got != "pod a" {
			t.Errorf("after 5 s: got %s, want the local pod", got)
		}
	}
}
