package liverun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/simulations"
)

// rhumbStack routes with Rhumb's own directors and agents.
type rhumbStack struct{ deployment *deployment }

func (o rhumbStack) prepare(ctx context.Context) error {
	where, err := o.deployment.caches.overrides()
	return errors.Join(err, o.deployment.writeConfigs(append(where, o.deployment.crowd.Overrides()...)), o.deployment.writeKeys(ctx))
}

func (o rhumbStack) command(site string) (string, []string) {
	daemon := "agent"
	if slices.ContainsFunc(o.deployment.drill.World.Directors, func(d simulations.Director) bool { return d.Name == site }) {
		daemon = "director"
	}
	return o.deployment.opts.Bin, []string{daemon, "-c", o.deployment.cluster.Path(site + ".yaml")}
}

// drain sets the drain through the agent's admin API.
func (o rhumbStack) drain(ctx context.Context, r *site, on bool) error {
	return r.deployment.call(ctx, r.name, http.MethodPost, o.deployment.network.admin(r.name), "/api/v1/drain",
		map[string]any{"draining": on, "reason": "a drill"}, nil)
}

func (o rhumbStack) checkReady(ctx context.Context) error {
	w := o.deployment
	for _, d := range w.directors {
		var have []adminapi.Region
		// A starting director lists regions before it answers queries, so check its health too.
		err := cmp.Or(w.get(ctx, d.Name, "/healthz", nil), w.get(ctx, d.Name, "/api/v1/regions", &have))
		for _, r := range w.regions {
			err = cmp.Or(err, checkPods(r.spec, have))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	return nil
}

// checkPods returns an error unless have includes all pods of region r.
func checkPods(r *simulations.Region, have []adminapi.Region) error {
	i := slices.IndexFunc(have, func(s adminapi.Region) bool { return s.ID == string(r.Name) })
	if i < 0 {
		return fmt.Errorf("region %s has not been discovered", r.Name)
	}
	for _, m := range r.Models {
		pods := 0
		for _, s := range have[i].Models {
			if s.Name == string(m.Name) {
				pods = s.Pods
			}
		}
		if pods != m.Pods {
			return fmt.Errorf("%s has %d pods for %s, want %d", r.Name, pods, m.Name, m.Pods)
		}
	}
	return nil
}

// podStatus is an entry of the agent's /api/v1/pods.
type podStatus struct {
	ID       string `json:"id"`
	State    string `json:"state"`
	InFlight int    `json:"in_flight"`
}

// capacity reads a region's load and slots from its agent, and returns zeros if the agent is
// unreachable. Requests on terminating pods are left out of the load, because those pods' slots are
// not counted either.
func (o rhumbStack) capacity(ctx context.Context, r *site) (load, slots float64) {
	var models []struct{ Queued int }
	var pods []podStatus
	if o.deployment.get(ctx, r.name, "/api/v1/models", &models) != nil || o.deployment.get(ctx, r.name, "/api/v1/pods", &pods) != nil {
		return 0, 0
	}
	for _, m := range models {
		load += float64(m.Queued)
	}
	for _, b := range pods {
		p := r.activePod(b.ID)
		if p == nil {
			continue
		}
		load += float64(b.InFlight)
		// A pod that outlier detection has ejected still counts toward the slots, as in the
		// simulator.
		if p.process.PID() != 0 && slices.Contains([]string{"ready", "warming", "ejected"}, b.State) {
			slots += float64(p.model.Slots)
		}
	}
	return load, slots
}
