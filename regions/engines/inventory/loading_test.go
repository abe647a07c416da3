package inventory

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestLoading(t *testing.T) {
	now := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	down := &entry{state: state{pod: core.Pod{Models: []core.PodModel{{Name: core.AnyModel}}}}}
	ready := &entry{state: state{pod: down.pod, server: Server{KServe: true}}}
	unready := func(since time.Duration) *entry {
		e := &entry{state: down.state}
		e.recordUnready(now.Add(-since), true)
		e.recordUnready(now, true)
		return e
	}
	for name, c := range map[string]struct {
		entries           []*entry
		knowsModels, want bool
	}{
		"no pod yet":                   {nil, false, true},
		"the only pod is down":         {[]*entry{down}, false, true},
		"the models are configured":    {[]*entry{down}, true, false},
		"a pod has no models":          {[]*entry{ready}, false, false},
		"another pod is down":          {[]*entry{ready, down}, true, false},
		"another pod is loading":       {[]*entry{ready, unready(time.Minute)}, true, true},
		"another pod never gets ready": {[]*entry{ready, unready(maxLoading)}, true, false},
	} {
		if got := (&Inventory{entries: c.entries}).Loading(now, c.knowsModels); got != c.want {
			t.Errorf("%s: Loading = %t", name, got)
		}
	}
}
