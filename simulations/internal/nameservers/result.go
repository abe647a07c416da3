package nameservers

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"
)

// Result holds one server's measurements. Slices have one entry per round.
type Result struct {
	Name, About string
	// Idle is the fraction of a CPU that the server uses without queries.
	Idle float64
	// PerSecond is answers per CPU-second, excluding idle usage. Share is the fraction of a
	// CPU used at full load. P50 and P99 are latencies at the fixed rate.
	PerSecond, Share []float64
	P50, P99         []time.Duration
	Answered, Lost   int64
	Wrong            int64
	Memory           int64 // peak resident bytes
	Changes          int   // number of weight changes applied
}

func (r *Result) add(full, steady *loadReport, cpu time.Duration, memory int64) {
	r.PerSecond = append(r.PerSecond, float64(full.Answered)/max(cpu.Seconds()-r.Idle*full.Seconds, tick.Seconds()))
	r.Share = append(r.Share, cpu.Seconds()/full.Seconds)
	r.P50 = append(r.P50, time.Duration(steady.P50)*time.Microsecond)
	r.P99 = append(r.P99, time.Duration(steady.P99)*time.Microsecond)
	r.Answered += full.Answered + steady.Answered
	r.Lost += full.Lost + steady.Lost
	r.Wrong += full.Wrong + steady.Wrong
	r.Memory = max(r.Memory, memory)
}

// Median returns the median and its confidence interval of at least 95%, from binomial
// order statistics. With fewer than six samples no such interval exists, and it returns
// the full range.
func Median[T ~int64 | ~float64](all []T) (median, low, high T) {
	s := slices.Sorted(slices.Values(all))
	n := len(s)
	median = (s[(n-1)/2] + s[n/2]) / 2
	// chance is the probability that at most k of n samples are below the true median.
	cut, chance, term := 1, 0.0, math.Ldexp(1, -n)
	for k := 0; k < n/2; k++ {
		if chance += term; chance > 0.025 {
			break
		}
		cut = k + 1
		term *= float64(n-k) / float64(k+1)
	}
	return median, s[cut-1], s[n-cut]
}

// throughputRatios returns the per-round throughput of one server relative to another.
func throughputRatios(one, other *Result) []float64 {
	ratios := make([]float64, len(one.PerSecond))
	for i, x := range one.PerSecond {
		ratios[i] = x / other.PerSecond[i]
	}
	return ratios
}

// Write prints the results as a Markdown table, with per-round ratios to the named
// baseline server.
func Write(w io.Writer, results []Result, baseline string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "| server | answers per CPU-second | 95 %% interval | ratio to %s | 95 %% interval | idle | p50, ms | p99, ms | MiB |\n|---|---|---|---|---|---|---|---|---|\n", baseline)
	other := slices.IndexFunc(results, func(r Result) bool { return r.Name == baseline })
	for _, r := range results {
		rate, low, high := Median(r.PerSecond)
		fmt.Fprintf(&b, "| %s | %.0f | %.0f to %.0f ", r.Name, rate, low, high)
		if other >= 0 {
			rate, low, high = Median(throughputRatios(&r, &results[other]))
			fmt.Fprintf(&b, "| %.2f | %.2f to %.2f ", rate, low, high)
		} else {
			b.WriteString("| | ")
		}
		p50, _, _ := Median(r.P50)
		p99, _, _ := Median(r.P99)
		fmt.Fprintf(&b, "| %.1f %% | %.2f | %.1f | %d |\n", 100*r.Idle, p50.Seconds()*1000, p99.Seconds()*1000, r.Memory>>20)
	}
	b.WriteByte('\n')
	find := func(name string) int { return slices.IndexFunc(results, func(r Result) bool { return r.Name == name }) }
	if plain, with := find("rhumb"), find(signed); plain >= 0 && with >= 0 {
		rate, low, high := Median(throughputRatios(&results[with], &results[plain]))
		fmt.Fprintf(&b, "ratio of signed to unsigned throughput: %.2f (%.2f to %.2f)\n", rate, low, high)
	}
	for _, r := range results {
		share, _, _ := Median(r.Share)
		fmt.Fprintf(&b, "%s: %s; %d answers, %d lost, %d wrong; used %.0f%% of its CPU", r.Name, r.About, r.Answered, r.Lost, r.Wrong, 100*share)
		if r.Changes > 0 {
			fmt.Fprintf(&b, "; %d weight changes", r.Changes)
		}
		b.WriteString("\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
