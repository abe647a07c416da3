package live

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/jsonapi"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
)

// Ready waits until both directors see every region ready with all of its pods.
func (w *World) Ready(ctx context.Context) error {
	err := tour.WaitRecovery(ctx, func() error {
		if len(w.cluster.Exits()) > 0 {
			return nil // stop waiting; the exit is returned below
		}
		for d := range layout.Directors {
			if err := w.checkDirector(ctx, d); err != nil {
				return fmt.Errorf("%s: %w", layout.DirectorName(d), err)
			}
		}
		return nil
	})
	return errors.Join(err, w.cluster.PollExit())
}

// checkDirector returns an error unless director d sees every region and pod as ready.
func (w *World) checkDirector(ctx context.Context, d int) error {
	if err := getJSON(ctx, w.opts.Layout.Admin(d), "/healthz", nil); err != nil {
		return err
	}
	var have []adminapi.Region
	if err := getJSON(ctx, w.opts.Layout.Admin(d), "/api/v1/regions", &have); err != nil {
		return err
	}
	if len(have) != len(layout.Places) {
		return fmt.Errorf("the director sees %d regions, want %d", len(have), len(layout.Places))
	}
	for _, s := range have {
		if s.State != "ready" || len(s.Models) != len(layout.Places[regionIndex(core.RegionID(s.ID))].Models) {
			return fmt.Errorf("region %s is %s with %d models, want ready with all of its models",
				s.ID, s.State, len(s.Models))
		}
		for _, m := range s.Models {
			if m.Pods != layout.PodsPerRegion {
				return fmt.Errorf("%s has %d pods for %s, want %d", s.ID, m.Pods, m.Name, layout.PodsPerRegion)
			}
		}
	}
	return nil
}

// getJSON decodes an admin API response. With a nil target it checks only the HTTP status.
func getJSON(ctx context.Context, at netip.AddrPort, path string, into any) error {
	return jsonapi.Client{}.Call(ctx, http.MethodGet, "http://"+at.String()+path, nil, into)
}
