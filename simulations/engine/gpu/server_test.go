package gpu

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

func TestServerEvictsTheEndOfTheOldestText(t *testing.T) {
	var c clock.Clock
	server := NewServer(Spec{Replicas: 1, Slots: 3, KV: 12_000, Step: 20 * time.Millisecond}, &c)
	for i, step := range []struct {
		document uint64
		cached   int
	}{{1, 0}, {1, 5000}, {2, 0}, {3, 0}, {2, 5000}, {1, 1970}} {
		s := &Sequence{Begins: []Prefix{{step.document, 5000}}, Prompt: 5010, Answer: 1, First: func() {}, Done: func() {}}
		server.Add(s)
		c.Run(c.Now() + 2*time.Second)
		if s.Cached != step.cached {
			t.Errorf("sequence %d: %d tokens were cached, want %d", i, s.Cached, step.cached)
		}
	}
}

func TestServerContinuesAfterAHangButNotAfterAKill(t *testing.T) {
	for _, batching := range []Batching{Continuous, Batches, Instances} {
		var c clock.Clock
		server := NewServer(Spec{Batching: batching, Replicas: 1, Slots: 2, KV: 1000, Step: 20 * time.Millisecond, TypicalAnswer: 10}, &c)
		done := 0
		add := func() { server.Add(&Sequence{Prompt: 10, Answer: 10, First: func() {}, Done: func() { done++ }}) }
		expect := func(when string, wantDone, wantLoad int) {
			if c.Run(c.Now() + time.Second); done != wantDone || server.Load() != wantLoad {
				t.Errorf("batching %d, %s: %d done and %d left, want %d and %d", batching, when, done, server.Load(), wantDone, wantLoad)
			}
		}
		server.Hang(true)
		add()
		expect("while hung", 0, 1)
		server.Hang(false)
		expect("after the hang", 1, 0)
		add()
		server.Kill()
		expect("after the kill", 1, 0)
		add()
		expect("after the restart", 2, 0)
	}
}
