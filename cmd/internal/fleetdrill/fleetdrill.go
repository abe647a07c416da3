// Package fleetdrill writes a drill that describes a running fleet. It performs no I/O.
//
// Simulated pods are not as fast as the real ones, so the drill reproduces how full the fleet's slots are, and not
// its rate of requests.
package fleetdrill

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/regions/usage"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Fleet is what an admin API reports about a fleet.
type Fleet struct {
	Overview adminapi.Overview
	// Members and TTL are zero for an agent outside a fleet.
	Members []adminapi.Member
	TTL     time.Duration
	// Histories holds each model's last hour in each of its regions, and Requests a sample of its requests. Both may
	// lack any model.
	Histories map[string][]adminapi.History
	Requests  map[string][]usage.Request
}

// writer collects the lines of a drill, and the guesses that it rests on.
type writer struct {
	*Fleet
	text     strings.Builder
	warnings []string
}

func (w *writer) line(format string, args ...any) { fmt.Fprintf(&w.text, format+"\n", args...) }

func (w *writer) warn(format string, args ...any) {
	w.warnings = append(w.warnings, fmt.Sprintf(format, args...))
}

// Write returns a valid drill in which the fleet loses its busiest region, or a pod if it has only one region. The
// warnings say what the drill leaves out or assumes.
func Write(f *Fleet) (drill []byte, warnings []string, err error) {
	w := &writer{Fleet: f}
	loads := w.loads()
	if len(loads) == 0 {
		return nil, nil, errors.New("no model has a pod in rotation, so there is nothing to drill; see rhumb status pods")
	}
	w.line("# Simulated pods differ from real ones in speed, so each load matches the share of slots in use, not the request rate.")
	w.line("# Edit the timeline to try other faults, and raise fill to find the fleet's limit.")
	w.line("about: %q", fmt.Sprintf("%s at %s.", cmp.Or(f.Overview.Zone, "A standalone gateway"), f.Overview.Time.UTC().Format("2006-01-02 15:04 MST")))
	w.line("for: 2m")
	serving := w.world(loads)
	w.clients(serving)
	w.line("load:")
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		w.line("  - %s", loads[name])
	}
	w.timeline(serving, loads)
	drill = []byte(w.text.String())
	if _, err := simulations.Parse("fleet.yaml", drill); err != nil {
		return nil, nil, fmt.Errorf("the fleet does not fit the drill format: %w", err)
	}
	return drill, w.warnings, nil
}

// world writes the regions that have any of the given models, and returns those that take clients.
func (w *writer) world(loads map[string]*load) (serving []adminapi.Region) {
	w.line("world:")
	if w.TTL > 0 {
		w.line("  ttl: %s", w.TTL)
	}
	w.line("  regions:")
	for _, r := range w.Overview.Regions {
		r.Models = slices.DeleteFunc(slices.Clone(r.Models), func(m adminapi.Model) bool { return loads[m.Name] == nil || m.Pods == 0 })
		if len(r.Models) == 0 {
			w.warn("region %s is left out, because it has no pod in rotation for the drill's models", r.ID)
			continue
		}
		w.line("    - name: %q", r.ID)
		w.line("      at: %s", coordinates(r.Lat, r.Lon))
		w.line("      agents: %d", max(1, w.agents(r.ID)))
		switch r.State {
		case "draining":
			w.line("      drained: true")
		case "lost", "leaving":
			w.warn("region %s is %s, but serves in the drill with the pods that it last reported", r.ID, r.State)
			fallthrough
		default:
			serving = append(serving, r)
		}
		w.line("      models:")
		for _, m := range r.Models {
			w.line("        - {name: %q, pods: %d, slots: %d, gpu: %s}", m.Name, m.Pods, slotsPerPod(m), loads[m.Name].gpu)
		}
	}
	return serving
}

func coordinates(lat, lon float64) string { return fmt.Sprintf(`"%.2f,%.2f"`, lat, lon) }

func slotsPerPod(m adminapi.Model) int { return max(1, int(math.Round(m.Slots/float64(m.Pods)))) }

func (w *writer) agents(region string) (n int) {
	for _, m := range w.Members {
		if m.Role == "agent" && m.Region == region && m.State == "alive" {
			n++
		}
	}
	return n
}

// clients writes where the recent requests came from.
func (w *writer) clients(serving []adminapi.Region) {
	rates, total := map[string]float64{}, 0.0
	for _, m := range w.Overview.Models {
		for _, flow := range m.Flows {
			at := fmt.Sprintf("%q", flow.Cell)
			if _, err := places.Lookup(flow.Cell); err != nil { // a city or network of the fleet's own map
				at = coordinates(flow.Lat, flow.Lon)
			}
			if !m.Estimated {
				rates[at] += flow.Share * m.Rate
				total += flow.Share * m.Rate
			}
		}
	}
	switch {
	case total > 0:
		w.line("clients:\n  places:")
		for _, at := range slices.SortedFunc(maps.Keys(rates), func(a, b string) int { return cmp.Or(cmp.Compare(rates[b], rates[a]), cmp.Compare(a, b)) }) {
			w.line("    - {at: %s, weight: %.0f}", at, max(1, 1000*rates[at]/total))
		}
	case w.Overview.Standalone && len(serving) > 0:
		w.line("clients: {places: [{at: %q}]}", serving[0].ID)
	default:
		w.warn("no recent request came from a known location, so clients are spread by population")
		w.line("clients: {places: world}")
	}
}

// timeline writes one fault and what clients should see.
func (w *writer) timeline(serving []adminapi.Region, loads map[string]*load) {
	if len(serving) == 0 {
		w.warn("every region is drained, so the drill has no fault")
		return
	}
	busiest := slices.MaxFunc(serving, func(a, b adminapi.Region) int { return cmp.Compare(a.Share, b.Share) })
	w.line("timeline:")
	if len(serving) > 1 {
		w.line("  - {at: 30s, do: lose-region, region: %q}", busiest.ID)
	} else {
		model := slices.MaxFunc(busiest.Models, func(a, b adminapi.Model) int { return cmp.Compare(loads[a.Name].fill, loads[b.Name].fill) })
		w.line("  - {at: 30s, do: crash, region: %q, model: %q, pods: 1}", busiest.ID, model.Name)
	}
	w.line("want:")
	w.line("  - {from: %ds, errors: 0, cut_streams: 0}", min(100, 55+int(w.TTL.Seconds())))
}
