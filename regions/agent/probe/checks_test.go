package probe_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// observeEverySecond applies the sights to a ready pod, and returns its state and the time of the last.
func observeEverySecond(sights ...regions.Sight) (probe.State, time.Time) {
	var s probe.State
	now := time.Unix(100, 0)
	for _, sight := range append([]regions.Sight{regions.SawReady}, sights...) {
		now = now.Add(time.Second)
		s = probe.DefaultPolicy().Step(s, regions.Observation{Sight: sight, Took: 400 * ms}, now)
	}
	return s, now
}

func TestFindings(t *testing.T) {
	const ready, timeout, refused = regions.SawReady, regions.SawTimeout, regions.SawRefused
	for name, c := range map[string]struct {
		sights []regions.Sight
		want   verdict.Finding
	}{
		"one timeout":              {[]regions.Sight{timeout}, verdict.Passing},
		"two timeouts":             {[]regions.Sight{timeout, timeout}, verdict.Unanswered},
		"a paused pod crashes":     {[]regions.Sight{timeout, timeout, refused}, verdict.Refused},
		"a busy pod drains":        {[]regions.Sight{timeout, timeout, regions.SawClosed}, verdict.Closing},
		"a dead pod's host leaves": {[]regions.Sight{refused, timeout, timeout}, verdict.Refused},
		"asleep":                   {[]regions.Sight{regions.SawPaused}, verdict.Suspended},
		"it dies in its sleep":     {[]regions.Sight{regions.SawPaused, regions.SawNotReady}, verdict.NotReady},
		"repeated pauses":          {[]regions.Sight{timeout, timeout, ready, timeout, timeout, ready, timeout, timeout, ready}, verdict.Passing},
		"repeated crashes":         {[]regions.Sight{refused, ready, refused, ready, refused, ready}, verdict.Refused},
	} {
		if s, _ := observeEverySecond(c.sights...); s.Checks().Finding != c.want {
			t.Errorf("%s: finding %d, want %d", name, s.Checks().Finding, c.want)
		}
	}
}

func TestUnansweredDatesFromTheDecidingCheck(t *testing.T) {
	s, now := observeEverySecond(regions.SawTimeout, regions.SawTimeout)
	later, _ := observeEverySecond(regions.SawTimeout, regions.SawTimeout, regions.SawTimeout, regions.SawTimeout)
	if want := now.Add(-400 * ms); !s.Checks().Since.Equal(want) || later.Checks() != s.Checks() {
		t.Errorf("got %+v and later %+v, want both since %v", s.Checks(), later.Checks(), want)
	}
}

func TestLostRequestOfABusyPodTriggersProbe(t *testing.T) {
	s, now := observeEverySecond(regions.SawTimeout, regions.SawTimeout, regions.SawLost)
	if due := probe.DefaultPolicy().Due(s, now.Add(-100*ms)); !due.Equal(now) {
		t.Errorf("the next probe is due after %v", due.Sub(now))
	}
}
