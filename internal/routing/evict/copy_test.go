package evict

import (
	"testing"
	"time"
)

func TestWhenACopyStarts(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		at    Destination
		r     Request
		after time.Duration // 0 for never
	}{
		"a short request":           {Destination{Health: Silent}, Request{Mobility: Restartable, Usual: 2 * s}, 25 * s},
		"a long request":            {Destination{Health: Silent}, Request{Mobility: Restartable, Usual: 20 * s}, 160 * s},
		"nothing is usual":          {Destination{Health: Silent}, Request{Mobility: Restartable}, 0},
		"its pod works for others":  {Destination{}, Request{Mobility: Restartable, Usual: s}, 0},
		"it must not run twice":     {Destination{Health: Silent, Hung: true}, Request{Mobility: Unique, Usual: s}, 0},
		"it needs its pod":          {Destination{Health: Silent, Hung: true}, Request{Usual: s}, 0},
		"other copies are on trial": {Destination{Health: Silent}, Request{Mobility: Restartable, Usual: s, Credit: Staked}, 0},
		"no budget":                 {Destination{Health: Silent}, Request{Mobility: Restartable, Usual: s, Credit: Spent}, 0},
		"no budget, a hung pod":     {Destination{Health: Silent, Hung: true}, Request{Mobility: Restartable, Usual: s, Credit: Spent}, 25 * s},
		"no budget, probes fail":    {Destination{Health: Unanswering}, Request{Mobility: Restartable, Credit: Spent}, 25 * s},
		"no retry is left":          {Destination{Health: Unanswering}, Request{Mobility: Replayed}, 25 * s},
		"a second copy":             {Destination{Health: Unanswering}, Request{Mobility: Restartable, Copies: 1}, 10 * s},
		"a fourth copy":             {Destination{Health: Unanswering}, Request{Mobility: Restartable, Copies: 3}, 40 * s},
	} {
		var got time.Duration
		for wait := 10 * time.Minute; wait > 0; wait -= s {
			c.r.Silence, c.r.SinceCopy = wait, wait
			if c.at.Health != Working {
				c.at.Silence = wait
			}
			switch do, why := Decide(c.at, c.r); do {
			case Copy:
				got = wait
			case Move, Fail:
				t.Fatalf("%s: ended after %s for %s", name, wait, why)
			case Stay:
			}
		}
		if got != c.after {
			t.Errorf("%s: copied after %s, want %s", name, got, c.after)
		}
	}
}

func TestBudget(t *testing.T) {
	var b Budgets
	now := time.Unix(1, 0)
	expect := func(when string, want Credit) {
		t.Helper()
		if got := b.Credit(now, "m"); got != want || b.Credit(now, "other") != Ample {
			t.Errorf("%s: got %d, want %d", when, got, want)
		}
	}
	expect("at first", Ample)
	b.Begin("m")
	expect("during the first copy", Staked)
	b.End(now, "m", true)
	b.Begin("m")
	expect("after a win", Ample)
	now = now.Add(LongSilence)
	expect("long after it", Staked)
	b.End(now, "m", false)
	b.Earn("m", 1000*time.Hour)
	b.Waste("m", maxSaved+time.Second)
	b.Earn("m", 20*time.Second)
	expect("with 5% of waste", Spent)
	b.Earn("m", 14*time.Second)
	expect("with 3% of waste", Ample)
}
