package inprocess

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// saveOperator writes the operator's certificate and key, and the fleet's certificate, to dir. With them, the
// real override commands, such as rhumb drain, work against the demo.
func (w *World) saveOperator(dir string) error {
	roots, _, err := w.authority.MarshalPEM()
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "fleet.pem"), roots, 0o600); err != nil {
		return err
	}
	w.operatorDir = dir
	name := filepath.Join(dir, cluster.Operator)
	return fleet.Save(w.operator, name+".pem", name+".key")
}

// overrideDrain creates or removes a region's drain override, as rhumb drain --force and rhumb undrain do. The demo
// uses the same override as those commands, so that each can end a drain that the other started.
func (w *World) overrideDrain(ctx context.Context, region string, on bool) error {
	// This rejects a region that is unknown or down, and ends any drain that was set in the agent itself.
	if err := w.Drain(region, false); err != nil {
		return err
	}
	url := "http://" + w.opts.Layout.Admin(0).String() + "/api/v1/overrides"
	var active override.Standing
	if err := api.Call(ctx, http.MethodGet, url, nil, &active); err != nil {
		return fmt.Errorf("read the overrides: %w", err)
	}
	o, _ := active.Answer(override.Override{Do: override.Drain, Region: core.RegionID(region), Lifts: !on, Owner: cluster.Operator}, time.Now())
	if on {
		o.Reason, o.Expires = "demo", o.At.Time().Add(certLifetime)
	} else if o.Seen == 0 {
		return nil // the region is not drained
	}
	record, err := trust.SignOverride(w.operator, o)
	if err != nil {
		return err
	}
	if err := api.Call(ctx, http.MethodPost, url, adminapi.SignedOverride{Cert: w.operator.Cert.DER, Record: record, Force: true}, &o); err != nil {
		return fmt.Errorf("submit the override: %w", err)
	}
	return nil
}
