package poderrors

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

func TestWhenAPodIsFailing(t *testing.T) {
	const start, end = 309, 1200 // seconds
	for name, c := range map[string]struct {
		senders, guilty int // all, and those that meet the fault
		every           int // seconds between a sender's requests
		oneIn, lasts    int
		result          Result
		within          int // seconds until it is reported; 0 for never
	}{
		"two keys":                    {2, 2, 1, 3, 300, Failed, 35},
		"one key, served elsewhere":   {1, 1, 1, 3, 300, Proven, 35},
		"more keys than are kept":     {40, 40, 1, 3, 300, Failed, 35},
		"little traffic":              {1, 1, 15, 2, 300, Proven, 150},
		"one key's bad requests":      {2, 1, 1, 1, 300, Failed, 0},
		"the only key's bad requests": {1, 1, 1, 1, 300, Failed, 0},
		"one key's erratic requests":  {2, 1, 1, 2, 300, Proven, 0},
		"a blip":                      {3, 3, 1, 1, 20, Proven, 0},
		"rare errors":                 {3, 3, 1, 20, 300, Proven, 0},
	} {
		var p Pods
		var reported []int
		for second := 0; second < end; second += c.every {
			now := time.Unix(1e9+int64(second), 0)
			isFaulty := second >= start && second < start+c.lasts && second/c.every%c.oneIn == 0
			for by := range c.senders {
				a := Attempt{By: sender.ID(by + 1), Ended: now}
				if isFaulty && by < c.guilty {
					a.Result = c.result
				}
				p.Add(a)
			}
			if len(p.Failing(now)) > 0 {
				reported = append(reported, second-start)
			}
		}
		if p.Any() {
			t.Errorf("%s: the pod is still watched", name)
		}
		if (len(reported) > 0) != (c.within > 0) {
			t.Fatalf("%s: reported at %v", name, reported)
		}
		if c.within == 0 {
			continue
		}
		first, last := reported[0], reported[len(reported)-1]
		if first > c.within || last < c.lasts || last > c.lasts+2*c.within || len(reported) != (last-first)/c.every+1 {
			t.Errorf("%s: reported %d times from %d s to %d s, want throughout the fault", name, len(reported), first, last)
		}
	}
}
