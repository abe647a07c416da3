package liverun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/size"
)

// processFaults work on any network; wanFaults need the emulated WAN.
var (
	processFaults = []simulations.Do{
		simulations.LoseRegion, simulations.Crash, simulations.CrashLoop, simulations.Hang, simulations.Slow, simulations.Fail, simulations.Preempt,
		simulations.Rollout, simulations.Drain, simulations.Scale, simulations.Surge, simulations.LoseDirector, simulations.LoseResolver,
		simulations.BadConfig, simulations.Upgrade,
	}
	wanFaults = []simulations.Do{simulations.HideRegion, simulations.Weather, simulations.Partition}
	// onlySimulated lists the faults that cannot be injected into a real Triton server.
	onlySimulated = []simulations.Do{simulations.Slow, simulations.Fail}
)

// ErrCannot indicates that a drill uses a feature that live runs do not support.
var ErrCannot = errors.New("not supported in a live run")

// validate returns an error for each setting of the drill that cannot run live.
func validate(d *simulations.Drill, o Options, net string) error {
	var errs []error
	refuse := func(path, why string) { errs = append(errs, fmt.Errorf("%s: %w: %s", path, ErrCannot, why)) }
	for i := range d.Timeline {
		f, path := &d.Timeline[i], fmt.Sprintf("timeline[%d] (%s)", i, &d.Timeline[i])
		switch {
		case slices.Contains(wanFaults, f.Do):
			if net != "wan" {
				refuse(path, "network faults require --net wan and root")
			}
		case !slices.Contains(processFaults, f.Do):
			refuse(path, "this fault exists only in virtual time; run without --live")
		case o.Triton != "" && slices.Contains(onlySimulated, f.Do):
			refuse(path, "this fault cannot be injected into a real Triton; run without --triton")
		case f.Do == simulations.Slow && f.By != math.Trunc(f.By):
			refuse(path, "the slowdown factor must be an integer")
		}
	}
	for i := range d.World.Regions {
		r, path := &d.World.Regions[i], fmt.Sprintf("world.regions[%d]", i)
		if r.Agents > 1 {
			refuse(path+".agents", "a region must have exactly one agent")
		}
		for j, m := range r.Models {
			if m.Balance != "" {
				refuse(fmt.Sprintf("%s.models[%d].balance", path, j), "balancing policies can be compared only in virtual time")
			}
		}
		if r.Autoscale != nil {
			refuse(path+".autoscale", "autoscaling is modeled only in virtual time")
		}
	}
	if len(d.World.Providers) > 0 {
		refuse("world.providers", "hosted providers are modeled only in virtual time")
	}
	for i := range d.Load {
		if d.Load[i].Geography != "" {
			refuse(fmt.Sprintf("load[%d].geography", i), "geographies are modeled only in virtual time")
		}
		if d.Load[i].Priority != "" {
			refuse(fmt.Sprintf("load[%d].priority", i), "priorities are modeled only in virtual time")
		}
		if s := &d.Load[i].Shared; s.Prompts > 0 || s.Turns > 1 {
			refuse(fmt.Sprintf("load[%d].shared", i), "simulated pods have no prompt cache")
		}
	}
	if n := len(clientSites(d)); net == "wan" && n > maxLocations {
		refuse("clients.places", fmt.Sprintf("%d client locations exceed the WAN limit of %d; run with --net loopback", n, maxLocations))
	}
	if d.Clients.SDK.By == "connect" {
		refuse("clients.sdk.by", "rhumb connect is modeled only in virtual time")
	}
	if !d.World.Forward {
		refuse("world.forward", "spillover cannot be disabled")
	}
	return errors.Join(errs...)
}

// chooseNet validates the network name and resolves "auto".
func chooseNet(net string, d *simulations.Drill) (string, error) {
	switch net {
	case "loopback", "wan":
		return net, nil
	case "auto":
		if os.Geteuid() == 0 && len(clientSites(d)) <= maxLocations {
			if _, err := os.Stat("/dev/net/tun"); err == nil {
				return "wan", nil
			}
		}
		return "loopback", nil
	}
	return "", fmt.Errorf("unknown network %q: must be loopback, wan or auto", net)
}

// openNetwork creates the network for a drill.
func openNetwork(ctx context.Context, o Options, d *simulations.Drill) (network, error) {
	if o.Net == "wan" {
		return openWAN(ctx, d)
	}
	sites := daemonSites(d)
	if o.Resolvers == unbound { // resolvers run at their clients' locations
		sites = append(sites, clientSites(d)...)
	}
	return newLoopback(sites)
}

// notes returns report notes on how a live run differs from virtual time.
func notes(o Options, d *simulations.Drill) []string {
	out := []string{
		fmt.Sprintf("scale %g: slots per pod, clients and load are multiplied by this factor", cmp.Or(o.Scale, size.Affordable(d))),
		"gateways run without TLS, which saves one round trip per connection; client networks are passed in ECS and X-Forwarded-For",
	}
	if o.Rival == nil || o.Rival.Proxy == nil {
		out = append(out, "load and slots are reported by the agents")
	} else {
		out = append(out, "load is counted by the clients")
	}
	if o.Triton != "" {
		out = append(out, "pods are real Triton servers, with no batching slowdown and no prefill time")
	}
	if o.Resolvers == unbound {
		out = append(out, "resolvers are Unbound processes")
	}
	if o.Net == "wan" {
		return append(out, "net wan: one namespace per region, director and client location; last-mile delay is uniformly distributed")
	}
	return append(out, "net loopback: no network delay, packet loss or last mile")
}
