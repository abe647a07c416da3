package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestOnlyAnUnannouncedDeathIsACrash(t *testing.T) {
	find := func(r *region, findings ...verdict.Finding) {
		for _, f := range findings {
			r.checked(verdict.Checks{Finding: f})
		}
	}
	terminate := func(r *region) {
		r.pool.SetPods(r.now, []core.Pod{{ID: "a", Terminating: true, Models: []core.PodModel{{Name: "llama", Slots: 8}}}})
	}
	for name, c := range map[string]struct {
		pods    string
		events  func(*region)
		deaths  int
		crashed bool
	}{
		"refused":          {"a=llama:8", func(r *region) { find(r, verdict.Refused, verdict.Refused) }, 1, true},
		"lost requests":    {"a=llama:8", func(r *region) { find(r, verdict.LosingRequests, verdict.NotReady, verdict.Refused) }, 1, true},
		"long ago":         {"a=llama:8", func(r *region) { find(r, verdict.Refused); r.wait(time.Minute); find(r, verdict.Refused) }, 1, false},
		"another pod runs": {"a=llama:8 b=llama:8", func(r *region) { find(r, verdict.Refused) }, 1, false},
		"asleep":           {"a=llama:8", func(r *region) { find(r, verdict.Suspended, verdict.Refused) }, 0, false},
		"only slow":        {"a=llama:8", func(r *region) { find(r, verdict.Unanswered) }, 0, false},
		"terminating":      {"a=llama:8", func(r *region) { terminate(r); find(r, verdict.Refused) }, 0, false},
		"announced late":   {"a=llama:8", func(r *region) { find(r, verdict.Refused); terminate(r) }, 1, false},
	} {
		r := newRegion(t, c.pods)
		lease := r.start(core.Query{})
		c.events(r)
		if deaths, crashed := lease.Deaths(), r.pool.Models(r.now, nil)[0].Crashed; len(deaths) != c.deaths || crashed != c.crashed {
			t.Errorf("%s: deaths %v, crashed %t", name, deaths, crashed)
		}
	}
}
