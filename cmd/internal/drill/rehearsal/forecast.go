package rehearsal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// The reasons for which an override is refused.
var (
	errOverload   = errors.New("the director predicts an overload")
	errCutOff     = errors.New("clients could be cut off")
	errNoForecast = errors.New("the director gives no forecast for a game day")
)

// Forecast is what a set of overrides is expected to do.
type Forecast struct {
	adminapi.Preflight
	// BoundKeys are the keys in use that only the overrides' regions may serve.
	BoundKeys []keylist.Key
}

// OrdersAt returns the overrides that are in effect at a time of a drill.
func OrdersAt(d *simulations.Drill, at time.Duration) (out []gameday.Order) {
	for _, f := range d.Timeline {
		if f.At <= at && at < endOf(d, &f) {
			out = append(out, gameday.Order{Do: f.Do, Region: f.Region, Share: f.Share})
		}
	}
	return out
}

// BoundKeys returns the keys that were used today or yesterday, and that every region would refuse to which the overrides
// send clients.
func BoundKeys(keys []keylist.Key, all []adminapi.Region, orders []gameday.Order, now time.Time) (out []keylist.Key) {
	isTarget := func(r adminapi.Region) bool {
		return slices.ContainsFunc(orders, func(o gameday.Order) bool { return string(o.Region) == r.ID })
	}
	targets := slices.DeleteFunc(slices.Clone(all), func(r adminapi.Region) bool { return !isTarget(r) })
	others := slices.DeleteFunc(slices.Clone(all), func(r adminapi.Region) bool { return isTarget(r) || r.Stale || r.State == "draining" })
	yesterday := now.UTC().AddDate(0, 0, -1).Format(time.DateOnly)
	for _, k := range keys {
		allows := func(r adminapi.Region) bool {
			scope := names.NewScope(k.Regions, core.InAnyOf(k.Geographies), func(core.RegionID) []string { return r.Geographies })
			return scope(core.RegionID(r.ID))
		}
		isInUse := k.State == "active" && k.LastUsed >= yesterday
		if isInUse && len(others) > 0 && slices.ContainsFunc(targets, allows) && !slices.ContainsFunc(others, allows) {
			out = append(out, k)
		}
	}
	return out
}

// Refusal returns an error if the overrides must not begin.
func (f *Forecast) Refusal(d *simulations.Drill) error {
	if f.GameDay == nil {
		return errNoForecast
	}
	cutOffs := f.GameDay.CutOffs
	if len(f.GameDay.ConfinedHosts) == 0 { // otherwise bound keys have a name to use, and the guard sees whether they do
		cutOffs = slices.Concat(cutOffs, f.strandedKeys(d))
	}
	return errors.Join(because(errOverload, f.GameDay.Overloads), because(errCutOff, cutOffs))
}

func (f *Forecast) strandedKeys(d *simulations.Drill) (out []string) {
	for _, k := range f.BoundKeys {
		if name := drillverdict.KeyPrefix + k.ID; !slices.Contains(d.Accept, name) {
			out = append(out, fmt.Sprintf("the other regions refuse the key %s (give its clients a name that is bound to its regions, "+
				"or add %s if they use rhumb connect or a region's own name)", k.ID, drillverdict.AcceptFlag(name)))
		}
	}
	return out
}

func because(kind error, reasons []string) error {
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", kind, strings.Join(reasons, "; "))
}

// LastCopies returns what a region would go on serving while it is drained.
func (f *Forecast) LastCopies(region core.RegionID) []adminapi.LastCopy {
	if f.GameDay == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(f.GameDay.LastCopies), func(c adminapi.LastCopy) bool { return c.Region != string(region) })
}

// keepsZone reports whether the answers for the zone's own name cannot change.
func (f *Forecast) keepsZone() bool {
	return f.GameDay != nil && slices.Contains(f.GameDay.ConfinedHosts, "@")
}
