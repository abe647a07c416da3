package wire

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// MaxSpills is the maximum number of spillover counts in a status. An agent with more reports the largest.
const MaxSpills = 16

func encodeSpills(all []core.Spill) (out []*Spill) {
	for _, s := range all {
		out = append(out, &Spill{Model: string(s.Model), To: string(s.To), InFlight: s.InFlight})
	}
	return out
}

func decodeSpills(all []*Spill) (out []core.Spill) {
	for _, s := range all {
		out = append(out, core.Spill{Model: core.ModelName(s.GetModel()), To: core.RegionID(s.GetTo()), InFlight: s.GetInFlight()})
	}
	return out
}

func checkSpills(all []*Spill) error {
	if len(all) > MaxSpills {
		return fmt.Errorf("%d spillover counts, at most %d allowed", len(all), MaxSpills)
	}
	for _, s := range all {
		if err := checkModelName(s.GetModel()); err != nil {
			return fmt.Errorf("spillover count: %w", err)
		}
		if err := core.RegionID(s.GetTo()).Validate(); err != nil {
			return fmt.Errorf("spillover count: %w", err)
		}
		if s.GetInFlight() > MaxRequests {
			return fmt.Errorf("%d spillover requests in flight, at most %d allowed", s.GetInFlight(), MaxRequests)
		}
	}
	return nil
}
