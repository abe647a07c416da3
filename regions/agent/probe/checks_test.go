package probe_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// observeEverySecond applies the sights to a ready pod, and returns its state and the time of the last.
func observeEverySecond(sights ...core.Sight) (probe.State, time.Time) {
	var s probe.State
	now := time.Unix(100, 0)
	for _, sight := range append([]core.Sight{core.SawReady}, sights...) {
		now = now.Add(time.Second)
		s = probe.DefaultPolicy().Step(s, core.Observation{Sight: sight, Took: 400 * ms}, now)
	}
	return s, now
}

func TestFindings(t *testing.T) {
	const ready, timeout, refused = core.SawReady, core.SawTimeout, core.SawRefused
	for name, c := range map[string]struct {
		sights []core.Sight
		want   verdict.Finding
	}{
		"one timeout":              {[]core.Sight{timeout}, verdict.Passing},
		"two timeouts":             {[]core.Sight{timeout, timeout}, verdict.Unanswered},
		"a paused pod crashes":     {[]core.Sight{timeout, timeout, refused}, verdict.Refused},
		"a busy pod drains":        {[]core.Sight{timeout, timeout, core.SawClosed}, verdict.Closing},
		"a dead pod's host leaves": {[]core.Sight{refused, timeout, timeout}, verdict.Refused},
		"asleep":                   {[]core.Sight{core.SawPaused}, verdict.Suspended},
		"it dies in its sleep":     {[]core.Sight{core.SawPaused, core.SawNotReady}, verdict.NotReady},
		"repeated pauses":          {[]core.Sight{timeout, timeout, ready, timeout, timeout, ready, timeout, timeout, ready}, verdict.Passing},
		"repeated crashes":         {[]core.Sight{refused, ready, refused, ready, refused, ready}, verdict.Refused},
	} {
		if s, _ := observeEverySecond(c.sights...); s.Checks().Finding != c.want {
			t.Errorf("%s: finding %d, want %d", name, s.Checks().Finding, c.want)
		}
	}
}

func TestUnansweredDatesFromTheDecidingCheck(t *testing.T) {
	s, now := observeEverySecond(core.SawTimeout, core.SawTimeout)
	later, _ := observeEverySecond(core.SawTimeout, core.SawTimeout, core.SawTimeout, core.SawTimeout)
	if want := now.Add(-400 * ms); !s.Checks().Since.Equal(want) || later.Checks() != s.Checks() {
		t.Errorf("got %+v and later %+v, want both since %v", s.Checks(), later.Checks(), want)
	}
}

func TestLostRequestOfABusyPodTriggersProbe(t *testing.T) {
	s, now := observeEverySecond(core.SawTimeout, core.SawTimeout, core.SawLost)
	if due := probe.DefaultPolicy().Due(s, now.Add(-100*ms)); !due.Equal(now) {
		t.Errorf("the next probe is due after %v", due.Sub(now))
	}
}
