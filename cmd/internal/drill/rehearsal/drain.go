package rehearsal

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
)

// drain measures which traffic one drain moves, and which has to stay.
type drain struct {
	name     core.RegionID
	region   int // index in the drill
	forecast Forecast
	copies   []adminapi.LastCopy
	// It begins at start. from and to bound the second half of the time for which it is in full effect.
	start, from, to time.Duration
	// before and during count the requests that could move. Those of all models have the empty name.
	before, during map[core.ModelName]share
	// kept holds the models and adapters that the region served between from and to.
	kept map[string]bool
}

// share counts requests, and those of them that the drained region served.
type share struct{ all, served float64 }

func newDrain(d *simulations.Drill, f *simulations.Fault, ramp time.Duration, forecast Forecast) *drain {
	to := endOf(d, f)
	return &drain{
		name: f.Region, region: regionIndex(d, string(f.Region)), forecast: forecast, copies: forecast.LastCopies(f.Region),
		start: f.At, from: (f.At + ramp + to) / 2, to: to,
		before: map[core.ModelName]share{}, during: map[core.ModelName]share{}, kept: map[string]bool{},
	}
}

// hasOnlyCopy reports whether no other region can serve any request for a model or adapter.
func (d *drain) hasOnlyCopy(name string) bool {
	return slices.ContainsFunc(d.copies, func(c adminapi.LastCopy) bool { return c.Model == name && c.Name == name })
}

// mayKeepAnswers reports whether overrides of the region can leave the answers for the zone's own name as they are. Under a
// weight, clients stay with the only copy of their main model.
func mayKeepAnswers(d *simulations.Drill, region core.RegionID, forecast *Forecast) bool {
	hasOwnModel := slices.ContainsFunc(forecast.LastCopies(region), func(c adminapi.LastCopy) bool { return c.Name == c.Model })
	weightKeeps := hasOwnWeights(d, region) && hasOwnModel
	return weightKeeps || forecast.keepsZone()
}

func (d *drain) count(r *request) {
	one := share{all: 1}
	if r.Region == d.region {
		one.served = 1
	}
	isKept := r.Region == d.region && d.from <= r.Arrived && r.Arrived < d.to
	const margin = 2 * pollEvery // arrivals are estimates, and clients return once the drain ends
	if isKept && r.Arrived < d.to-margin {
		d.kept[r.name] = true
	}
	isBound := slices.ContainsFunc(d.forecast.BoundKeys, func(k keylist.Key) bool { return k.ID == r.key && len(k.Regions) > 0 })
	if isBound && isKept {
		d.addKey(r)
	}
	if d.hasOnlyCopy(r.name) {
		return
	}
	if isKept && d.needsCopy(r) {
		return
	}
	d.add("", r.Arrived, one)
	d.add(r.Model, r.Arrived, one)
}

// addKey notes that a request's model is a last copy to its key. Directors know nothing of keys.
func (d *drain) addKey(r *request) {
	c := adminapi.LastCopy{Name: r.name + "@keys-in-" + string(d.name), What: mark.Name(r.name) + " for keys that are bound to it", Model: r.name, Region: string(d.name)}
	if !slices.Contains(d.copies, c) {
		d.copies = append(d.copies, c)
	}
}

// needsCopy reports whether a request that the drained region served is known to have had no other. Gateways forward to a
// drained region only in that case.
func (d *drain) needsCopy(r *request) bool {
	hadNoChoice := r.Forwarded || slices.ContainsFunc(d.forecast.BoundKeys, func(k keylist.Key) bool { return k.ID == r.key })
	return hadNoChoice && slices.ContainsFunc(d.copies, func(c adminapi.LastCopy) bool { return c.Model == r.name })
}

func (d *drain) add(model core.ModelName, arrived time.Duration, s share) {
	period := d.during
	if arrived < d.start+time.Second {
		period = d.before
	} else if arrived < d.from || arrived >= d.to {
		return
	}
	period[model] = share{period[model].all + s.all, period[model].served + s.served}
}

// moved checks that the drain moved those requests for a model that another region can serve.
func (d *drain) moved(model core.ModelName) simulations.Check {
	const remainder = 0.1 // of the region's share, for clients that keep an old address
	before, during := d.before[model], d.during[model]
	c := simulations.Check{What: fmt.Sprintf("share of %s in %s traffic falls by 90%%", d.name, nameOf(model)), Model: model, Value: during.served / max(1, during.all)}
	switch {
	case before.served == 0:
		c.Note = "before the drain, the region served no request that could move, so nothing was proved"
	case during.all == 0:
		c.Note = "no request that could move arrived during the drain, so nothing was proved"
	case c.Value > remainder*before.served/before.all:
		c.Note = "the drained region kept its clients, so nothing was proved"
	default:
		c.Held = true
	}
	return c
}
