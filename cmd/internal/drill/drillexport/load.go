package drillexport

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
)

// longPrompt is the mean length, in tokens, from which a model's speed depends on whether its conversations fit in its caches.
const longPrompt = 32_000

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

// bound returns the longest acceptable p99 of the time to the first token. The extra second allows for a distant region.
func (l *load) bound() time.Duration {
	switch {
	case l.wasOverloaded():
		return boundFor(l.UsualTail)
	case l.ContextTokens > 0: // by chance, the peak may have had no turn that missed the cache
		return boundFor(max(l.UsualTail, l.Peak.Tail()))
	default:
		return boundFor(l.Peak.Tail())
	}
}

func boundFor(p99 usage.Duration) time.Duration {
	return max(2*time.Second, 2*time.Duration(p99)+time.Second).Round(100 * time.Millisecond)
}

// wasOverloaded reports whether the peak itself missed the bound of a usual minute.
func (l *load) wasOverloaded() bool {
	return l.UsualTail > 0 && time.Duration(l.Peak.Tail()) > boundFor(l.UsualTail)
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
		if l.wasOverloaded() {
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

// fillGaps gives pods of unknown speed that of another region, and notes what is guessed.
func (l *load) fillGaps() {
	l.Pools = slices.Clone(l.Pools)
	measured := slices.IndexFunc(l.Pools, func(p peaks.Pool) bool { return p.Speed != nil })
	var shared, unsized []string
	for i := range l.Pools {
		p := &l.Pools[i]
		if p.Shared {
			shared = append(shared, p.Region)
		}
		if p.CacheTokens == 0 {
			unsized = append(unsized, p.Region)
		}
		if p.Speed == nil && measured >= 0 {
			like := l.Pools[measured]
			p.Speed = like.Speed
			p.Slots = like.Slots
			l.guesses = append(l.guesses, fmt.Sprintf("its pods in %s have served too few requests, and are taken to be like those in %s", p.Region, like.Region))
		}
	}
	if measured < 0 {
		l.guesses = append(l.guesses, "its pods have served too few requests, and have the default speed")
	}
	if len(unsized) > 0 && l.ContextTokens == 0 && l.Peak.Prompt.Mean >= longPrompt { // the agents may not have counted conversations
		l.guesses = append(l.guesses, fmt.Sprintf("its prompts are long, and the size of its caches in %s is unknown", strings.Join(unsized, ", ")))
	}
	if len(shared) > 0 {
		l.guesses = append(l.guesses, fmt.Sprintf("its pods in %s also serve other models, which the drill runs on separate pods", strings.Join(shared, ", ")))
	}
}
