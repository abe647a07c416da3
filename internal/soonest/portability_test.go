package soonest

import (
	"testing"
	"time"
)

func TestPortabilityFollowsTheRequestsWithoutFlapping(t *testing.T) {
	var p Portability
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, phase := range []struct {
		name            string
		portable, stuck int // in each second
		service         time.Duration
		want            bool
	}{
		{"no requests", 0, 0, 0, true},
		{"a quarter are stuck", 3, 1, 5 * time.Second, true},
		{"half are stuck", 2, 2, 5 * time.Second, false},
		{"a quarter again", 3, 1, 5 * time.Second, false},
		{"a tenth", 9, 1, 5 * time.Second, true},
		{"all are stuck", 0, 1, 5 * time.Second, false},
		{"idle again", 0, 0, 5 * time.Second, true},
		{"nearly fast", 1, 0, 2200 * ms, true},
		{"fast", 1, 0, time.Second, false},
		{"nearly fast again", 1, 0, 2200 * ms, false},
		{"slow", 1, 0, 3 * time.Second, true},
	} {
		var got bool
		for range 300 {
			now = now.Add(time.Second)
			for i := range phase.portable + phase.stuck {
				p.Count(i < phase.portable)
			}
			got = p.Judge(now, phase.service)
		}
		if got != phase.want {
			t.Errorf("%s: portable is %t", phase.name, got)
		}
	}
	p.Count(false)
	if !p.Judge(now, 0) {
		t.Error("one request has made the model stuck")
	}
}
