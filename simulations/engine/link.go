package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// limitLink applies a fault of kind "link".
func (w *World) limitLink(f *simulations.Fault) func() {
	end := func(name core.RegionID) int {
		if name == "" {
			return network.AnyRegion
		}
		return w.byName[name].index
	}
	return w.net.AddLink(network.Link{A: end(f.Region), B: end(core.RegionID(f.To)), Mbit: f.Mbit, Loss: share(f.Loss)})
}

// connects reports whether packets pass between the gateways of two regions.
func (w *World) connects(from, to *region) bool {
	return !w.net.Weather[from.index].Hidden && !w.net.Weather[to.index].Hidden && !w.net.Link(from.index, to.index).Blocked()
}

// upload sends a body to another region's gateway for as long as it is wanted, and then calls arrived. It calls that also
// once the link is blocked.
func (w *World) upload(from, to *region, bytes int, rtt time.Duration, wanted func() bool, arrived func()) {
	upload := w.net.NewUpload(from.index, to.index, bytes, rtt)
	var send func()
	send = func() {
		wait, complete := upload.Send(w.clock.Now())
		w.clock.After(wait, func() {
			switch {
			case !wanted():
			case complete || w.net.Link(from.index, to.index).Blocked():
				arrived()
			default:
				send()
			}
		})
	}
	send()
}

// probeLinks sends the probes of links that are due. Their round trips have no jitter, so that they leave the random draws
// of requests alone.
func (a *agent) probeLinks() {
	for _, probe := range a.spill.DueProbes(a.w.clock.Time()) {
		a.probeLink(probe)
	}
}

func (a *agent) probeLink(probe spill.Probe) {
	w, to := a.w, a.w.byName[probe.Region]
	rtt := w.net.SteadyPeer(a.region.index, to.index)
	w.upload(a.region, to, probe.Bytes, rtt, func() bool { return !a.ended }, func() {
		wait, ok := rtt/2, !to.down
		if !w.connects(a.region, to) {
			wait, ok = proxy.DefaultLimits().Dial, false
		}
		w.clock.After(wait, func() { a.spill.Probed(w.clock.Time(), probe, ok) })
	})
}
