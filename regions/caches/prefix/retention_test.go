package prefix

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// turn matches 4,000 bytes, of which the first 1,000 are a system prompt in constant use.
func turn(age time.Duration) Match {
	return Match{Whole: Sent{4000, age}, Head: Sent{1000, 0}, Continues: true}
}

func TestRetention(t *testing.T) {
	type report struct {
		times  int
		key    string
		cached int // tokens of 1,000
	}
	const hit, miss = 1000, 250
	for name, c := range map[string]struct {
		reports    []report
		age, after time.Duration
		want       int
	}{
		"no reports":                 {nil, time.Minute, 0, 4000},
		"hits":                       {[]report{{3, "a", hit}}, time.Minute, 0, 4000},
		"misses spare the head":      {[]report{{3, "a", miss}}, time.Minute, 0, 1750},
		"partly evicted":             {[]report{{3, "a", 625}}, time.Minute, 0, 2875},
		"a shorter pause":            {[]report{{3, "a", miss}}, 5 * time.Second, 0, 4000},
		"misses are forgotten":       {[]report{{4, "a", miss}}, time.Minute, time.Minute, 2500},
		"an engine without counts":   {[]report{{9, "a", 0}}, time.Minute, 0, 4000},
		"zero counts after a hit":    {[]report{{1, "a", hit}, {2, "a", 0}}, time.Minute, 0, 2500},
		"one key misses on its own":  {[]report{{2, "a", hit}, {100, "b", miss}}, time.Minute, 0, 3250},
		"two keys miss in turn":      {[]report{{1, "a", hit}, {1, "b", miss}, {1, "c", miss}, {1, "b", miss}, {1, "c", miss}}, time.Minute, 0, 2500},
		"several keys miss together": {[]report{{1, "a", hit}, {1, "b", miss}, {1, "a", miss}}, time.Minute, 0, 2500},
	} {
		var r Retention
		for _, x := range c.reports {
			for range x.times {
				forecast := Forecast{Match: turn(time.Minute), PromptBytes: 4000, By: sender.Of(&core.Request{Key: x.key})}
				r.Learn(epoch, forecast, core.Outcome{PromptTokens: 1000, CachedTokens: x.cached})
			}
		}
		if got := r.Expect(epoch.Add(c.after), turn(c.age)); got != c.want {
			t.Errorf("%s: expects %d bytes, want %d", name, got, c.want)
		}
	}
}

func TestShortMatchesTeachNothing(t *testing.T) {
	var r Retention
	forecast := Forecast{Match: turn(time.Minute), PromptBytes: 100_000}
	r.Learn(epoch, forecast, core.Outcome{PromptTokens: 25_000, CachedTokens: 16})
	if got := r.Expect(epoch, turn(time.Minute)); got != 4000 {
		t.Errorf("expects %d bytes, want 4000", got)
	}
}
