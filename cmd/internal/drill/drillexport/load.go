package drillexport

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
)

// rereading is the time within which active conversations have their next turn.
const rereading = 2 * time.Minute

// load is one model of the drill.
type load struct {
	peaks.Model
	guesses []string
}

// String formats the load as a YAML mapping.
func (l *load) String() string {
	switch p := &l.Peak; {
	case p.Rate == 0:
		return fmt.Sprintf("{model: %q, fill: 0.5}", l.Name)
	case p.Sample == 0:
		return fmt.Sprintf("{model: %q, rate: %.4f}", l.Name, p.Rate)
	default:
		return fmt.Sprintf("{model: %q, rate: %.4f, prompt: %s, answer: %s, streams: %.2f}", l.Name, p.Rate, lognormal(p.Prompt), lognormal(p.Answer), p.Streams)
	}
}

// lognormal formats a distribution with the given mean. Drills round lengths down.
func lognormal(l peaks.Lengths) string {
	sigma := min(4, math.Round(100*l.Sigma)/100)
	median := l.Mean
	if sigma > 0 {
		median = (l.Mean + 0.5) / math.Exp(sigma*sigma/2)
	}
	return fmt.Sprintf("{median: %.1f, sigma: %g}", min(1e6, max(1, median)), sigma)
}

func (l *load) pool(region string) *peaks.Pool {
	if i := slices.IndexFunc(l.Pools, func(p peaks.Pool) bool { return p.Region == region }); i >= 0 {
		return &l.Pools[i]
	}
	return nil
}

// serviceTime returns how long a request runs on the slowest full pod.
func (l *load) serviceTime() time.Duration {
	var seconds float64
	for _, p := range l.Pools {
		if p.Speed != nil {
			seconds = max(seconds, podspeed.Seconds(*p.Speed, l.Peak.Prompt.Mean, l.Peak.Answer.Mean, p.Slots))
		}
	}
	return time.Duration(seconds) * time.Second
}

// selectLoads sets the models that had requests. Aliases have none of their own, so their pods are not counted twice.
func (w *writer) selectLoads() {
	var idle []*load
	for _, name := range w.modelNames() {
		if w.isPartOfAnother(name) || slices.Contains(w.Peaks.Excluded, name) {
			continue
		}
		l := &load{Model: w.measure(name)}
		switch {
		case len(l.Pools) == 0:
			w.warn("model %s is left out, because it has no pod in rotation", name)
		case l.Peak.Rate == 0:
			l.guesses = append(l.guesses, "it had no requests, so the drill fills half of its slots")
			idle = append(idle, l)
		default:
			w.loads = append(w.loads, l)
		}
	}
	if len(w.loads) == 0 {
		w.loads, idle = idle, nil
	}
	for _, l := range idle {
		w.warn("model %s is left out, because it was idle, or is an adapter whose requests count for its base model", l.Name)
	}
	for _, l := range w.loads {
		l.fillGaps()
		if l.ContextTokens > 0 {
			w.warn("each conversation of %s that moves is read again once, so the objective applies only from %s after clients have moved", l.Name, rereading)
		}
		if l.WasOverloaded() {
			w.warn("%s was much slower than usual at its peak, so its objective comes from a usual minute", l.Name)
		}
		if l.Peak.Unserved >= 0.01 {
			w.warn("%.0f%% of the peak's requests for %s were refused, cut or abandoned; they count as whole requests", 100*l.Peak.Unserved, l.Name)
		}
	}
}

func (f *Fleet) modelNames() (names []string) {
	for _, m := range f.Overview.Models {
		names = append(names, m.Model)
	}
	for _, m := range f.Peaks.Models {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// fillGaps notes what is guessed, and gives pods of unknown speed that of another region.
func (l *load) fillGaps() {
	l.guesses = append(l.guesses, l.Guesses()...)
	l.Pools = slices.Clone(l.Pools)
	measured := slices.IndexFunc(l.Pools, func(p peaks.Pool) bool { return p.Speed != nil })
	for i := range l.Pools {
		if p := &l.Pools[i]; p.Speed == nil && measured >= 0 {
			p.Speed = l.Pools[measured].Speed
			p.Slots = l.Pools[measured].Slots
		}
	}
}
