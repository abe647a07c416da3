package engine

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// limitLink applies a fault of kind "link".
func (w *World) limitLink(f *simulations.Fault) func() {
	end := func(name regions.ID) int {
		if name == "" {
			return network.AnyRegion
		}
		return w.byName[name].index
	}
	return w.net.AddLink(network.Link{A: end(f.Region), B: end(regions.ID(f.To)), Mbit: f.Mbit, Loss: share(f.Loss)})
}

// connects reports whether packets pass between the gateways of two regions.
func (w *World) connects(from, to *region) bool {
	return !w.net.Weather[from.index].Hidden && !w.net.Weather[to.index].Hidden && !w.net.Link(from.index, to.index).Blocked()
}

// upload sends a body to another region's gateway for as long as it is wanted, and then calls arrived. It calls that also
// once the link is blocked.
func (w *World) upload(from, to *region, bytes int, wanted func() bool, arrived func()) {
	upload := w.net.NewUpload(from.index, to.index, bytes)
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
