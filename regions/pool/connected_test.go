package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

const reuseWithin = 100 * time.Millisecond

func reusing(size int) *pool.Pool {
	o := pool.DefaultOptions()
	o.ReuseWithin = reuseWithin
	text, _ := numbered(size, 8)
	return readyWith(o, text)
}

func TestTrickleReusesConnections(t *testing.T) {
	for name, c := range map[string]struct {
		pods, requests     int
		replayable         bool
		end                regions.End
		maxDials, wantUsed int
	}{
		"two pods":           {2, 200, false, regions.EndServed, 2, 2},
		"twenty pods":        {20, 400, false, regions.EndServed, 25, 20},
		"a large pool":       {500, 400, false, regions.EndServed, 25, 25},
		"repeatable":         {20, 20, true, regions.EndServed, 20, 20},
		"failures take none": {20, 20, false, regions.EndFailed, 20, 20},
	} {
		p, last, dials := reusing(c.pods), map[regions.PodID]time.Time{}, 0
		for n := range c.requests {
			now := at(time.Duration(n) * 20 * time.Millisecond)
			l, _ := p.Claim(now, regions.Request{Model: "llama", Replayable: c.replayable})
			if now.Sub(last[l.Pod().ID]) > reuseWithin {
				dials++
			}
			last[l.Pod().ID] = now
			l.Done(now, regions.Outcome{End: c.end})
		}
		if dials > c.maxDials || len(last) != c.wantUsed {
			t.Errorf("%s: %d connections to %d pods, want at most %d to %d", name, dials, len(last), c.maxDials, c.wantUsed)
		}
	}
}

func TestConnectionDoesNotOutweighLoad(t *testing.T) {
	p := reusing(3)
	l := claim(t, p, "llama")
	l.Done(epoch, regions.Outcome{End: regions.EndServed})
	p.SetPeers(epoch, "two", []regions.PodLoad{{Pod: l.Pod().ID, Model: "llama", InFlight: 1}})
	if claim(t, p, "llama").Pod().ID == l.Pod().ID {
		t.Error("a busy pod was preferred to idle ones")
	}
}
