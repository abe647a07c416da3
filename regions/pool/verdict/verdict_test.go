package verdict

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestOf(t *testing.T) {
	const (
		ready, warming, ejected = core.PodReady, core.PodWarming, core.PodEjected
		draining, gone          = core.PodDraining, core.PodGone
	)
	for name, c := range map[string]struct {
		evidence Evidence
		want     Verdict // Why is a part of the reason
	}{
		"new":                     {Evidence{}, out(Paused, gone, "no health check")},
		"healthy":                 {Evidence{Finding: Passing, Requests: ready}, Verdict{Kind: Serving, State: ready}},
		"in slow start":           {Evidence{Finding: Passing, Requests: warming}, Verdict{Kind: Serving, State: warming}},
		"full":                    {Evidence{Finding: Passing, Requests: ready, NoRoom: true}, Verdict{Kind: Full, State: ready}},
		"refusing":                {Evidence{Finding: Passing, Requests: ready, RefusesIdle: true}, Verdict{Kind: Full, State: ready, Why: "broken"}},
		"busy":                    {Evidence{Finding: Unanswered, Requests: ready, Delivering: true}, Verdict{Kind: Serving, State: ready, Why: "busy"}},
		"busy and failing":        {Evidence{Finding: Unanswered, Requests: ejected, Ejection: "errors", Delivering: true}, out(Failing, ejected, "errors")},
		"silent":                  {Evidence{Finding: Unanswered, Requests: ready}, out(Paused, gone, "time out")},
		"old output of a restart": {Evidence{Finding: Unanswered, Requests: gone, Delivering: true}, out(Paused, gone, "time out")},
		"asleep":                  {Evidence{Finding: Suspended}, out(Paused, gone, "asleep")},
		"finishing":               {Evidence{Finding: Suspended, Delivering: true}, out(Paused, draining, "finishing")},
		"closing":                 {Evidence{Finding: Closing}, out(Paused, draining, "closed")},
		"engine died just now":    {Evidence{Finding: NotReady, Delivering: true}, out(Dead, gone, "not ready")},
		"crashed":                 {Evidence{Finding: Refused}, out(Dead, gone, "refused")},
		"losing requests":         {Evidence{Finding: LosingRequests}, out(Failing, ejected, "connections")},
		"failing canaries":        {Evidence{Finding: FailingCanary}, out(Failing, gone, "canaries")},
		"outlier":                 {Evidence{Finding: Passing, Requests: ejected, Ejection: "slow"}, out(Failing, ejected, "slow")},
		"stalled":                 {Evidence{Finding: Passing, Requests: ready, Stalled: true, StallProven: true, NoRoom: true}, Verdict{Failing, ready, true, "stalled"}},
		"silent, maybe busy":      {Evidence{Finding: Passing, Requests: ready, Stalled: true}, Verdict{Full, ready, true, "silent"}},
		"all stalled":             {Evidence{Finding: Passing, Requests: ready, Stalled: true, StallProven: true, AllStalled: true}, Verdict{Failing, ready, false, "no pod does better"}},
		"terminating":             {Evidence{Finding: Passing, Requests: ready, Terminating: true}, out(Paused, draining, "terminating")},
		"terminated":              {Evidence{Finding: Refused, Terminating: true}, out(Dead, gone, "refused")},
		"removed":                 {Evidence{Finding: Passing, Requests: ready, Removed: true}, out(Paused, draining, "discovery")},
	} {
		got := Of(&c.evidence)
		if c.want.Why != "" && strings.Contains(got.Why, c.want.Why) {
			got.Why = c.want.Why
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDelivering(t *testing.T) {
	failed := time.Unix(100, 0)
	checks := Checks{Finding: Unanswered, Since: failed}
	for _, c := range []struct {
		output, now time.Duration // since the failed check began
		want        bool
	}{
		{-time.Millisecond, 400 * time.Millisecond, false},
		{time.Millisecond, 400 * time.Millisecond, true},
		{time.Minute, time.Minute + time.Second, true},
		{time.Minute, time.Minute + outputLasts, false},
	} {
		if got := checks.Delivering(failed.Add(c.output), failed.Add(c.now)); got != c.want {
			t.Errorf("output at %v, judged at %v: got %v", c.output, c.now, got)
		}
	}
}

func TestUntroubledAgreesWithOf(t *testing.T) {
	for _, requests := range []core.PodState{core.PodGone, core.PodWarming, core.PodReady, core.PodEjected} {
		for finding := range FailingCanary + 1 {
			for flags := range 1 << 6 {
				set := func(bit int) bool { return flags>>bit&1 == 1 }
				e := Evidence{
					Requests: requests, Finding: finding,
					Terminating: set(0), Delivering: set(1), Stalled: set(2), AllStalled: set(3), NoRoom: set(4), RefusesIdle: set(5),
				}
				if Untroubled(e.Terminating, finding) && (Of(&e).State != requests || !e.Responsive()) {
					t.Errorf("%+v: %+v", e, Of(&e))
				}
			}
		}
	}
}
