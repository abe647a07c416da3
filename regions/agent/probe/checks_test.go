package probe_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// observeEverySecond applies the sights to a ready pod, and returns its state and the time of the last.
func observeEverySecond(observations ...core.ObservationKind) (probe.State, time.Time) {
	var s probe.State
	now := time.Unix(100, 0)
	for _, observed := range append([]core.ObservationKind{core.SawReady}, observations...) {
		now = now.Add(time.Second)
		s = probe.DefaultPolicy().Step(s, core.Observation{Kind: observed, Took: 400 * ms}, now)
	}
	return s, now
}

func TestFindings(t *testing.T) {
	const ready, timeout, refused = core.SawReady, core.SawTimeout, core.SawRefused
	for name, c := range map[string]struct {
		observations []core.ObservationKind
		want         verdict.Finding
	}{
		"one timeout":              {[]core.ObservationKind{timeout}, verdict.Passing},
		"two timeouts":             {[]core.ObservationKind{timeout, timeout}, verdict.Unanswered},
		"a paused pod crashes":     {[]core.ObservationKind{timeout, timeout, refused}, verdict.Refused},
		"a busy pod drains":        {[]core.ObservationKind{timeout, timeout, core.SawClosed}, verdict.Closing},
		"a dead pod's host leaves": {[]core.ObservationKind{refused, timeout, timeout}, verdict.Refused},
		"asleep":                   {[]core.ObservationKind{core.SawPaused}, verdict.Suspended},
		"it dies in its sleep":     {[]core.ObservationKind{core.SawPaused, core.SawNotReady}, verdict.NotReady},
		"repeated pauses":          {[]core.ObservationKind{timeout, timeout, ready, timeout, timeout, ready, timeout, timeout, ready}, verdict.Passing},
		"repeated crashes":         {[]core.ObservationKind{refused, ready, refused, ready, refused, ready}, verdict.Refused},
	} {
		if s, _ := observeEverySecond(c.observations...); s.Checks().Finding != c.want {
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
