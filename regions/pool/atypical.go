package pool

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// A request can be slow for reasons that its size does not show, such as a grammar to compile or an image to download. It
// can also be fast because the engine ignores part of it. A sender of such requests is called atypical, and its times to
// first token are left out of the model's statistics, because they say nothing about the pods.

// relativeDelay returns the sample's time to first token as a multiple of the time that curve gives for a prompt of that size.
func relativeDelay(sample regions.TTFTPoint, curve *regions.TTFTCurve) float64 {
	alone := regions.TTFTCurve{sample}
	if own, usual := alone.Versus(curve); usual > 0 {
		return float64(own) / float64(usual)
	}
	// The curve has only prompts of other sizes. They give an upper bound, since time grows at most in proportion to size.
	delay := 1.0
	for _, p := range curve {
		if p.Bytes > 0 {
			bound := float64(p.TTFT) * max(1, float64(sample.Bytes)/float64(p.Bytes))
			delay = max(delay, float64(sample.TTFT)/bound)
		}
	}
	return delay
}

// atypicalSenders returns the senders whose times to first token clearly differ from those of the others. Only the few
// slowest and the few fastest senders are considered. delays holds each sender's recent times to first token, as multiples
// of the usual time. The times of the returned senders say nothing about the pods, and are left out of the model's
// statistics.
func atypicalSenders(delays map[sender.ID][]float64) []sender.ID {
	ranked := slices.SortedFunc(maps.Keys(delays), func(a, b sender.ID) int {
		return cmp.Or(cmp.Compare(mean(delays[a]), mean(delays[b])), cmp.Compare(a, b))
	})
	slowFrom := len(ranked) - sender.Doubted(len(ranked))
	fastUntil := sender.Doubted(slowFrom)
	var rest []float64
	for _, by := range ranked[fastUntil:slowFrom] {
		rest = append(rest, delays[by]...)
	}
	return slices.DeleteFunc(slices.Delete(ranked, fastUntil, slowFrom), func(by sender.ID) bool {
		ratio := mean(delays[by]) / mean(rest)
		return max(ratio, 1/ratio) < float64(slowerThanUsual)/float64(regions.Whole)
	})
}

func mean(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// typical reports whether the lease's time to first token counts in the model's statistics. It does not if the sender's
// requests are clearly slower or faster than those of other senders.
func (l *Lease) typical() bool { return !slices.Contains(l.backend.model.speed.atypical, l.by) }
