package stage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
)

// own is Rhumb's.
type own struct{ world *world }

func (o own) prepare(ctx context.Context) error {
	where, err := o.world.caches.overrides()
	return errors.Join(err, o.world.writeConfigs(append(where, o.world.crowd.Overrides()...)), o.world.writeKeys(ctx))
}

func (o own) command(site string) (string, []string) {
	daemon := "agent"
	if slices.ContainsFunc(o.world.drill.World.Directors, func(d simulations.Director) bool { return d.Name == site }) {
		daemon = "director"
	}
	return o.world.opts.Bin, []string{daemon, "-c", o.world.cluster.Path(site + ".yaml")}
}

// drain tells the region's agent.
func (o own) drain(ctx context.Context, r *site, on bool) error {
	return call(ctx, r.http, http.MethodPost, o.world.ground.admin(r.name), "/api/v1/drain",
		map[string]any{"draining": on, "reason": "a drill"}, nil)
}

// seen is a region in a director's admin API.
type seen struct {
	ID     string `json:"id"`
	Models []struct {
		Name string `json:"name"`
		Pods int    `json:"pods_taking"`
	} `json:"models"`
}

func (o own) whole(ctx context.Context) error {
	w := o.world
	for i := range w.drill.World.Directors {
		name := w.drill.World.Directors[i].Name
		var have []seen
		c := w.client(name)
		// Until it is sure of the fleet it knows regions, and answers nobody.
		err := call(ctx, c, http.MethodGet, w.ground.admin(name), "/healthz", nil, nil)
		if err == nil {
			err = call(ctx, c, http.MethodGet, w.ground.admin(name), "/api/v1/regions", nil, &have)
		}
		c.CloseIdleConnections()
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for k := range w.drill.World.Regions {
			if err := complete(&w.drill.World.Regions[k], have); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

// complete is nil if a director sees all pods of a region.
func complete(r *simulations.Region, have []seen) error {
	i := slices.IndexFunc(have, func(s seen) bool { return s.ID == string(r.Name) })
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

// model is one in an agent's admin API.
type model struct {
	Name   string `json:"name"`
	Queued int    `json:"queued"`
}

// busy is a pod there.
type busy struct {
	ID       string `json:"id"`
	State    string `json:"state"`
	InFlight int    `json:"in_flight"`
}

// capacity is what runs or waits in the region, and the slots of pods that can take requests;
// nothing of a region that does not answer. What pods that are to end still have is in
// nobody's way.
func (o own) capacity(ctx context.Context, r *site) (load, slots float64) {
	var models []model
	var pods []busy
	at := o.world.ground.admin(r.name)
	if call(ctx, r.http, http.MethodGet, at, "/api/v1/models", nil, &models) != nil || call(ctx, r.http, http.MethodGet, at, "/api/v1/pods", nil, &pods) != nil {
		return 0, 0
	}
	for _, m := range models {
		load += float64(m.Queued)
	}
	for _, b := range pods {
		p := r.staying(b.ID)
		if p == nil {
			continue
		}
		load += float64(b.InFlight)
		// One that its agent holds to be bad has its slots, as in virtual time.
		if p.process.PID() != 0 && slices.Contains([]string{"ready", "warming", "ejected"}, b.State) {
			slots += float64(p.model.Slots)
		}
	}
	return load, slots
}
