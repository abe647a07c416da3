package peaks

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// mainKeys is the number of keys that a minute lists by name.
// Their load is estimated from the latest request records of each region.
const mainKeys = 4

// KeyLoad is one key's part of a minute, as estimated from the latest records.
type KeyLoad struct {
	Key    string  `json:"key,omitempty"` // absent for the sum of all other keys
	Rate   float64 `json:"requests_per_second"`
	Prompt Lengths `json:"prompt"`
	Answer Lengths `json:"answer"`
	Cached float64 `json:"cached,omitempty"` // mean tokens of Prompt
}

// Work returns the key's load in generated tokens a second.
func (k *KeyLoad) Work() float64 { return k.Rate * requirements.Work(k.Prompt.Mean, k.Answer.Mean) }

// keysOf divides the records of the last minute among the main keys, the largest first, and the rest. It leaves out batch work.
// A busy region's records reach back less far, so each of them stands for more. A key without a served request gets the
// usual lengths.
func keysOf(now time.Time, recent []usage.Request, usual *Shape) []KeyLoad {
	seconds := map[string]float64{}
	for i := range recent {
		r := &recent[i]
		seconds[r.Region] = max(seconds[r.Region], now.Sub(r.Time).Seconds(), time.Millisecond.Seconds())
	}
	rates := map[string]float64{}
	cached := map[string]float64{}
	prompts := map[string][]float64{}
	answers := map[string][]float64{}
	for i := range recent {
		r := &recent[i]
		if r.LowPriority || r.SpilledFrom != "" || requestrecords.Blame(r) == requestrecords.Client {
			continue
		}
		rates[r.Key] += 1 / seconds[r.Region]
		if r.Outcome == usage.Served {
			cached[r.Key] += float64(r.Cached)
			prompts[r.Key] = append(prompts[r.Key], float64(max(1, r.Input)))
			answers[r.Key] = append(answers[r.Key], float64(max(1, r.Output)))
		}
	}
	var named, rest []KeyLoad
	for _, key := range slices.Sorted(maps.Keys(rates)) {
		k := KeyLoad{key, rates[key], usual.Prompt, usual.Answer, usual.Cached}
		if len(prompts[key]) > 0 {
			k.Prompt = lengthsOf(prompts[key])
			k.Cached = cached[key] / float64(len(prompts[key]))
			k.Answer = lengthsOf(answers[key])
		}
		if key == "" {
			rest = append(rest, k)
		} else {
			named = append(named, k)
		}
	}
	slices.SortStableFunc(named, func(a, b KeyLoad) int { return cmp.Compare(b.Work(), a.Work()) })
	count := min(len(named), mainKeys)
	out := slices.Clone(named[:count])
	if rest = append(rest, named[count:]...); len(rest) > 0 {
		out = append(out, sumOf(rest))
	}
	return out
}

// sumOf returns the load of several keys together.
func sumOf(keys []KeyLoad) (sum KeyLoad) {
	for i := range keys {
		sum.Rate += keys[i].Rate
	}
	mix := func(of func(*KeyLoad) Lengths) Lengths {
		var mean, square float64
		for i := range keys {
			l := of(&keys[i])
			mean += l.Mean * keys[i].Rate / sum.Rate
			square += l.Mean * l.Mean * math.Exp(l.Sigma*l.Sigma) * keys[i].Rate / sum.Rate
		}
		if mean == 0 {
			return Lengths{}
		}
		return Lengths{Mean: mean, Sigma: math.Sqrt(max(0, math.Log(square/mean/mean)))}
	}
	if sum.Rate > 0 {
		sum.Prompt = mix(func(k *KeyLoad) Lengths { return k.Prompt })
		sum.Cached = mix(func(k *KeyLoad) Lengths { return Lengths{Mean: k.Cached} }).Mean
		sum.Answer = mix(func(k *KeyLoad) Lengths { return k.Answer })
	}
	return sum
}

// has reports whether a key is among the minute's main ones.
func (p *Peak) has(key string) bool {
	return slices.ContainsFunc(p.Keys, func(k KeyLoad) bool { return k.Key == key })
}

// without returns the minute with only the load that the records show for other keys. That is less than the whole even if the
// given keys are not listed, when their flood began after the records were read.
func (p Peak) without(keys []string) Peak {
	const agreement = 0.1
	whole := sumOf(p.Keys)
	others := slices.DeleteFunc(slices.Clone(p.Keys), func(k KeyLoad) bool { return slices.Contains(keys, k.Key) })
	rest := sumOf(others)
	agrees := math.Abs(whole.Rate-p.Rate) <= agreement*p.Rate
	hasNone := len(others) == len(p.Keys) && (agrees || rest.Rate > p.Rate)
	if whole.Rate == 0 || hasNone {
		return p
	}
	if agrees { // the counters are more exact
		rest.Rate *= p.Rate / whole.Rate
	}
	p.Rate = min(p.Rate, rest.Rate)
	p.Prompt = rest.Prompt
	p.Answer = rest.Answer
	p.Cached = rest.Cached
	p.Keys = others
	p.Unserved = 0
	p.isReduced = true
	p.Regions = nil // the latencies are those of the whole load, so the rest cannot be replayed
	return p
}
