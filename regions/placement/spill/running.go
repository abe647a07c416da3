package spill

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Running returns this agent's running spillover requests per model and target region, largest count first.
func (s *Spiller) Running() []core.Spill {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []core.Spill
	for k, x := range s.usage {
		if x.inFlight > 0 {
			out = append(out, core.Spill{Model: k.model, To: k.region, InFlight: uint32(x.inFlight / core.Slots(1))})
		}
	}
	slices.SortFunc(out, func(a, b core.Spill) int {
		return cmp.Or(cmp.Compare(b.InFlight, a.InFlight), cmp.Compare(a.Model, b.Model), cmp.Compare(a.To, b.To))
	})
	return out
}
