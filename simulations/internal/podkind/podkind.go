// Package podkind gives the runners the performance of a drill's pods.
package podkind

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Of returns a model's GPU profile, with its measured speed if it has one. Its slots then stand for its memory too.
func Of(m *simulations.Model) (gpu.Kind, error) {
	kind, err := gpu.ByName(m.GPU)
	if s := m.Speed; s != nil {
		kind.First = s.First
		kind.FirstCrowd = s.FirstCrowd
		kind.Prompt = 1 / max(time.Nanosecond, s.Prompt).Seconds()
		kind.Token = max(time.Microsecond, s.Token)
		kind.Crowd = s.Crowd
		kind.Room = math.MaxInt32
	}
	return kind, err
}
