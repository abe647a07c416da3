package drillexport

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// simplifications apply to every exported drill.
var simplifications = []string{
	"each model's busiest minute goes on for the whole drill, with random arrivals and without batch work",
	"a pod's speed depends only on the lengths and the number of its requests, so its cache helps as much as it did",
	"models on the same pods take turns in the check of their throughput, but the simulation runs them on separate pods",
	"times are those at the gateways, without DNS and the network to the clients",
	"routing policies, weights, hosted providers and autoscalers are left out",
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

func (f *Fleet) name() string { return cmp.Or(f.Overview.Zone, "A standalone gateway") }

// checkHistory warns if the director has not recorded the whole period.
func (w *writer) checkHistory() {
	const tolerance = 0.98 // allows for restarts
	switch asked := w.Overview.Time.Sub(w.Since).Hours(); {
	case w.Peaks.Since.IsZero():
		if asked > 1/tolerance {
			w.warn("the history is shorter than asked: this daemon keeps only the last hour")
		}
	case w.Peaks.Since.After(w.Since):
		w.warn("the history is shorter than asked: it begins at %s, not at %s", date(w.Peaks.Since), date(w.Since))
	case w.Peaks.Hours < tolerance*asked:
		w.warn("the history is shorter than asked: this director ran for %.0f of %.0f hours; try another with --admin", w.Peaks.Hours, asked)
	}
}

// recorded writes what reports say about the drill's origin.
func (w *writer) recorded() {
	w.line("recorded:")
	w.line("  fleet: %q", w.name())
	w.line("  date: %q", date(w.Overview.Time))
	w.line("  assumptions:")
	for _, list := range [][]string{w.warnings, simplifications} {
		for _, text := range list {
			w.line("    - %q", text)
		}
	}
	w.line("  peaks:")
	for _, l := range w.loads {
		w.line("    - model: %q", l.Name)
		w.peak(l)
		w.caches(l)
		w.timeShares(l)
		w.doubts(l)
	}
	w.uses()
}

func (w *writer) peak(l *load) {
	if l.Peak.Rate > 0 {
		w.line("      date: %q", date(l.Peak.At))
		w.line("      rate: %.4f", l.Peak.Rate)
		w.line("      rate_at_export: %.4f", l.RateNow)
	}
	if len(l.Peak.Regions) == 0 {
		return
	}
	w.line("      ttft_p50: %s", time.Duration(l.Peak.P50))
	w.line("      ttft_p99: %s", time.Duration(l.Peak.P99))
	w.line("      regions:")
	for _, r := range l.Peak.Regions {
		w.line("        - {name: %q, pods: %d, rate: %.4f}", r.Region, r.Pods, r.Rate)
	}
}

func (w *writer) caches(l *load) {
	if l.ContextTokens == 0 {
		return
	}
	w.line("      context_tokens: %.0f", l.ContextTokens)
	w.line("      cached_prompt: %.0f", l.Peak.Cached)
	w.line("      caches:")
	for _, p := range l.Pools {
		var proof string
		if p.CacheUnproven {
			proof = fmt.Sprintf(", unproven: true, proven: %.0f", p.ProvenCache)
		}
		w.line("        - {region: %q, tokens: %.0f%s}", p.Region, p.CacheTokens, proof)
	}
}

func (w *writer) timeShares(l *load) {
	var shares []string
	for _, p := range l.Pools {
		if p.TimeShare > 0 {
			shares = append(shares, fmt.Sprintf("{region: %q, share: %.6f}", p.Region, max(1e-6, p.TimeShare)))
		}
	}
	if len(shares) > 0 {
		w.line("      time_shares: [%s]", strings.Join(shares, ", "))
	}
}

func (w *writer) doubts(l *load) {
	var unproven, ceilings []string
	for _, p := range l.Pools {
		if p.MayCarryMore() {
			unproven = append(unproven, p.Region)
		}
		if p.Ceiling > 0 {
			ceilings = append(ceilings, fmt.Sprintf("{region: %q, factor: %.3f}", p.Region, p.Ceiling))
		}
	}
	if len(ceilings) > 0 {
		w.line("      ceilings: [%s]", strings.Join(ceilings, ", "))
	}
	if len(unproven) > 0 {
		w.line("      unproven: %s", quotedList(unproven))
		w.warn("the capacity of %s is unproven in %s, so the drill has only what its pods have shown", l.Name, strings.Join(unproven, ", "))
	}
	if len(l.guesses) > 0 {
		w.line("      guesses: %s", quotedList(l.guesses))
		w.warn("the drill cannot prove anything for %s: %s", l.Name, strings.Join(l.guesses, "; "))
	}
}

func quotedList(items []string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = strconv.Quote(item)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
