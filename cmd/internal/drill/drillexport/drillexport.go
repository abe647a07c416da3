// Package drillexport writes a drill that describes a running fleet. It performs no I/O.
package drillexport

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
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Fleet is what an admin API reports about a fleet.
type Fleet struct {
	Overview adminapi.Overview
	// Members and TTL are zero for an agent outside a fleet.
	Members []adminapi.Member
	TTL     time.Duration
	// Peaks covers the time from Since on. It is zero if the daemon records none.
	Since time.Time
	Peaks peaks.Report
	// Unread says what could not be read.
	Unread []string
	// For the models without a peak, Histories holds the last hour, and Requests every region's latest requests.
	Histories map[string]adminapi.History
	Requests  map[string][]usage.Request
}

// writer collects the lines of a drill, and the guesses that it rests on.
type writer struct {
	*Fleet
	loads    []*load
	text     strings.Builder
	warnings []string
}

func (w *writer) line(format string, args ...any) { fmt.Fprintf(&w.text, format+"\n", args...) }

func (w *writer) warn(format string, args ...any) {
	w.warnings = append(w.warnings, fmt.Sprintf(format, args...))
}

// Write returns a valid drill in which the fleet loses its largest region, or a pod if it has only one region. The
// warnings say what the drill leaves out or assumes.
func Write(f *Fleet) (drill []byte, warnings []string, err error) {
	w := &writer{Fleet: f, warnings: slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.Unread, f.Peaks.Warnings))))}
	w.checkHistory()
	w.selectLoads()
	if len(w.loads) == 0 && len(f.Peaks.Excluded) > 0 {
		return nil, nil, errors.New("no recorded load is left; leave out fewer keys or times, or use an earlier --since")
	}
	if len(w.loads) == 0 {
		return nil, nil, errors.New("no model has a pod in rotation, so there is nothing to drill; see rhumb status pods")
	}
	w.line("# Edit the timeline to try other faults, rate to plan for growth, and want to state your own bounds.")
	w.line("about: %q", fmt.Sprintf("%s at %s.", f.name(), date(f.Overview.Time)))
	serving := w.world()
	w.clients()
	w.line("load:")
	for _, l := range w.loads {
		w.line("  - %s", l)
	}
	w.timeline(serving)
	w.recorded()
	drill = []byte(w.text.String())
	if _, err := simulations.Parse("fleet.yaml", drill); err != nil {
		return nil, nil, fmt.Errorf("the fleet does not fit the drill format: %w", err)
	}
	return drill, w.warnings, nil
}

// world writes the regions that have any of the drill's models, and returns those that take clients.
func (w *writer) world() (serving []adminapi.Region) {
	w.line("world:")
	if w.TTL > 0 {
		w.line("  ttl: %s", w.TTL)
	}
	w.line("  network: {jitter: 0s}")
	w.line("  regions:")
	for _, r := range w.Overview.Regions {
		if !w.hasRegion(r.ID) {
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
		for _, l := range w.loads {
			if p := l.pool(r.ID); p != nil {
				w.pool(l.Name, p)
			}
		}
	}
	return serving
}

func (w *writer) hasRegion(id string) bool {
	return slices.ContainsFunc(w.loads, func(l *load) bool { return l.pool(id) != nil })
}

func (w *writer) pool(model string, p *peaks.Pool) {
	more := ""
	if p.NextBatch {
		more = ", next_batch: true"
	}
	if s := p.Speed; s != nil {
		more += fmt.Sprintf(", speed: {first: %s, prompt: %s, first_crowd: %.5f, token: %s, crowd: %s}",
			s.First.Round(time.Microsecond), s.Prompt, s.FirstCrowd, s.Token.Round(time.Microsecond), s.Crowd)
	}
	w.line("        - {name: %q, pods: %d, slots: %.0f%s}", model, p.Pods, math.Floor(p.Slots), more)
}

func coordinates(lat, lon float64) string { return fmt.Sprintf(`"%.2f,%.2f"`, lat, lon) }

func (w *writer) agents(region string) (n int) {
	for _, m := range w.Members {
		if m.Role == "agent" && m.Region == region && m.State == "alive" {
			n++
		}
	}
	return n
}

// clientRates returns the peaks' requests per second from each known location.
func (w *writer) clientRates() map[string]float64 {
	rates := map[string]float64{}
	for _, l := range w.loads {
		for _, p := range l.Peak.Places {
			at := fmt.Sprintf("%q", p.Cell)
			if _, err := places.Lookup(p.Cell); err != nil { // a city or network of the fleet's own map
				at = coordinates(p.Lat, p.Lon)
			}
			rates[at] += p.Share * l.Peak.Rate
		}
	}
	return rates
}

// regionRates returns the peaks' requests per second in each region of the drill.
func (w *writer) regionRates() map[string]float64 {
	rates := map[string]float64{}
	for _, l := range w.loads {
		for _, p := range l.Pools {
			rates[fmt.Sprintf("%q", p.Region)] += 0 // a region without a record gets the least weight
		}
		for _, part := range l.Peak.Regions {
			if w.hasRegion(part.Region) {
				rates[fmt.Sprintf("%q", part.Region)] += part.Rate
			}
		}
	}
	return rates
}

// clients writes where the peaks' requests came from.
func (w *writer) clients() {
	w.line("clients:")
	rates := w.clientRates()
	if len(rates) == 0 {
		w.line("  unlocated: true")
		rates = w.regionRates()
		if !w.Overview.Standalone {
			w.warn("the clients' locations are unknown, so they are taken to be next to the regions")
		}
	}
	timeout := simulations.DefaultDrill().Clients.SDK.First
	for _, l := range w.loads {
		timeout = max(timeout, 2*l.Objective())
	}
	w.line("  timed_at_gateway: true")
	w.line("  sdk: {first: %s}", timeout)
	w.line("  places:")
	for _, at := range slices.SortedFunc(maps.Keys(rates), func(a, b string) int { return cmp.Or(cmp.Compare(rates[b], rates[a]), cmp.Compare(a, b)) }) {
		w.line("    - {at: %s, weight: %.0f}", at, max(1, 1000*rates[at]))
	}
}

// timeline writes one fault and what clients should see once they have moved.
func (w *writer) timeline(serving []adminapi.Region) {
	settle := 30 * time.Second // until pods are as full as they get
	for _, l := range w.loads {
		settle = max(settle, min(time.Hour, 2*l.serviceTime()))
	}
	moved := 2*settle + w.TTL.Round(time.Second)
	from := func(l *load) time.Duration {
		if l.ContextTokens > 0 {
			return moved + rereading
		}
		return moved
	}
	latest := slices.MaxFunc(w.loads, func(a, b *load) int { return cmp.Compare(from(a), from(b)) })
	w.line("for: %s", from(latest)+4*settle)
	w.line("warm: %s", settle-10*time.Second)
	switch len(serving) {
	case 0:
		w.warn("every region is drained, so the drill has no fault")
	case 1:
		w.line("timeline:")
		for _, l := range w.loads {
			if l.pool(serving[0].ID) != nil {
				w.line("  - {at: %s, do: crash, region: %q, model: %q, pods: 1}", settle, serving[0].ID, l.Name)
			}
		}
	default:
		largest := slices.MaxFunc(serving, func(a, b adminapi.Region) int {
			return cmp.Or(cmp.Compare(w.pods(a.ID), w.pods(b.ID)), cmp.Compare(a.Share, b.Share))
		})
		w.line("timeline:")
		w.line("  - {at: %s, do: lose-region, region: %q}", settle, largest.ID)
	}
	w.line("want:")
	for _, l := range w.loads {
		w.line("  - {from: %s, model: %q, ttft_p99: <%s, error_share: <=0.1%%}", from(l), l.Name, l.Objective())
	}
}

func (w *writer) pods(region string) (n int) {
	for _, l := range w.loads {
		if p := l.pool(region); p != nil {
			n += p.Pods
		}
	}
	return n
}
