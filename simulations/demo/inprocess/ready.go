package inprocess

import (
	"context"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
)

// Ready waits until both directors see every region as ready.
func (w *World) Ready(ctx context.Context) error {
	return tour.WaitRecovery(ctx, w.checkReady)
}

// checkReady checks that every director sees each region as ready, with pods for all its models.
func (w *World) checkReady() error {
	for d, n := range w.directors {
		if err := n.Ready(); err != nil {
			return fmt.Errorf("%s: %w", layout.DirectorName(d), err)
		}
		t := n.Table()
		for _, p := range layout.Places {
			have := t.Place(p.ID)
			if have == nil || have.Verdict.State != director.Ready {
				return fmt.Errorf("%s does not see %s as %s", layout.DirectorName(d), p.ID, director.Ready)
			}
			for _, m := range p.Models {
				if !servesModel(t, core.ModelName(m), p.ID) {
					return fmt.Errorf("%s sees no serving pod in %s for model %s", layout.DirectorName(d), p.ID, m)
				}
			}
		}
	}
	return nil
}

func servesModel(t *director.Table, m core.ModelName, id core.RegionID) bool {
	s := t.Services[m]
	i := slices.IndexFunc(t.Regions, func(p director.Place) bool { return p.ID == id })
	return i >= 0 && s != nil && s.Supply[i].Tier == director.Fit
}
