package scale_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/regions/agent/scale"
)

func TestLowPods(t *testing.T) {
	for name, c := range map[string]struct {
		model scale.Model
		want  float64
	}{
		"users only":        {scale.Model{InFlight: 8, SpilledOut: 8000, PodSlots: 8000}, 0},
		"a job":             {scale.Model{InFlight: 8, Queued: 20, Low: 24, SpilledOut: 9000, LowSpilledOut: 8000, PodSlots: 8000}, 4},
		"diverted users":    {scale.Model{SpilledOut: 8000, LowSpilledOut: 8000, Diverted: 4000, PodSlots: 8000}, 0.5},
		"no pod and a user": {scale.Model{Queued: 9, Low: 8}, 0},
	} {
		if got := c.model.LowPods(); got != c.want {
			t.Errorf("%s: %g pods, want %g", name, got, c.want)
		}
	}
}
