package stage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/size"
)

// anywhere are the faults that any ground lets happen, and far those that need a network.
var (
	anywhere = []simulations.Do{
		simulations.LoseRegion, simulations.Crash, simulations.CrashLoop, simulations.Hang, simulations.Slow, simulations.Fail, simulations.Preempt,
		simulations.Rollout, simulations.Drain, simulations.Scale, simulations.Surge, simulations.LoseDirector, simulations.LoseResolver,
		simulations.BadConfig, simulations.Upgrade,
	}
	far = []simulations.Do{simulations.HideRegion, simulations.Weather, simulations.Partition}
	// onlySimulated are those that a real Triton has no switch for.
	onlySimulated = []simulations.Do{simulations.Slow, simulations.Fail}
)

// ErrCannot is the error for a drill that can't be run live.
var ErrCannot = errors.New("can't be done live")

// can names what of a drill can't be done live, before anything starts.
func can(d *simulations.Drill, o Options, net string) error {
	var errs []error
	refuse := func(path, why string) { errs = append(errs, fmt.Errorf("%s: %w: %s", path, ErrCannot, why)) }
	for i := range d.Timeline {
		f, path := &d.Timeline[i], fmt.Sprintf("timeline[%d] (%s)", i, &d.Timeline[i])
		switch {
		case slices.Contains(far, f.Do):
			if net != "wan" {
				refuse(path, "it needs a network: run with --net wan, as root")
			}
		case !slices.Contains(anywhere, f.Do):
			refuse(path, "it exists in virtual time only")
		case o.Triton != "" && slices.Contains(onlySimulated, f.Do):
			refuse(path, "a real Triton has no switch for it: run without --triton")
		case f.Do == simulations.Slow && f.By != math.Trunc(f.By):
			refuse(path, "pods become slower by whole factors")
		}
	}
	for i := range d.World.Regions {
		r, path := &d.World.Regions[i], fmt.Sprintf("world.regions[%d]", i)
		if r.Agents > 1 {
			refuse(path+".agents", "a region has one agent")
		}
		for j, m := range r.Models {
			if m.Balance != "" {
				refuse(fmt.Sprintf("%s.models[%d].balance", path, j), "it is compared in virtual time only")
			}
		}
		if r.Autoscale != nil {
			refuse(path+".autoscale", "there is no Kubernetes")
		}
	}
	for i := range d.Load {
		if s := &d.Load[i].Shared; s.Prompts > 0 || s.Turns > 1 {
			refuse(fmt.Sprintf("load[%d].shared", i), "simulated pods keep no prompts")
		}
	}
	if n := len(clientPlaces(d)); net == "wan" && n > mostPlaces {
		refuse("clients.places", fmt.Sprintf("%d places are more than the %d that a network may have: run with --net loopback", n, mostPlaces))
	}
	if !d.World.Forward {
		refuse("world.forward", "gateways always forward")
	}
	return errors.Join(errs...)
}

// chooseNet says which ground a drill is to stand on.
func chooseNet(net string, d *simulations.Drill) (string, error) {
	switch net {
	case "loopback", "wan":
		return net, nil
	case "auto":
		if os.Geteuid() == 0 && len(clientPlaces(d)) <= mostPlaces {
			if _, err := os.Stat("/dev/net/tun"); err == nil {
				return "wan", nil
			}
		}
		return "loopback", nil
	}
	return "", fmt.Errorf("net %q: want loopback, wan or auto", net)
}

// open makes the ground of a drill.
func open(ctx context.Context, o Options, d *simulations.Drill) (ground, error) {
	if o.Net == "wan" {
		return openWAN(ctx, d)
	}
	names := sites(d)
	if o.Resolvers == unbound { // which are where their clients are
		for _, at := range clientPlaces(d) {
			names = append(names, placeSite(d, at))
		}
	}
	return newLoopback(names)
}

// notes say what of a live run is otherwise than in virtual time by its making.
func notes(o Options, d *simulations.Drill) []string {
	out := []string{
		fmt.Sprintf("scale %g: so many times the slots to a pod, the clients and the load", cmp.Or(o.Scale, size.Affordable(d))),
		"gateways without TLS, which saves a round trip to each connection; clients' networks are told by ECS and X-Forwarded-For",
	}
	if o.Rival == nil || o.Rival.Proxy == nil {
		out = append(out, "load and slots as agents count them")
	} else {
		out = append(out, "load as clients count it")
	}
	if o.Triton != "" {
		out = append(out, "pods are real Triton servers, whose answers are no slower beside others and whose prompts take no time")
	}
	if o.Resolvers == unbound {
		out = append(out, "resolvers are processes of unbound")
	}
	if o.Net == "wan" {
		return append(out, "net wan: one namespace to a region, a director and a place of clients; last miles are evenly drawn")
	}
	return append(out, "net loopback: no delays, no loss, no last mile")
}
