package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Slots decide whether a request waits in the gateway, but not whose cache it may use. If a request left its pod whenever
// that was full, its prompt would be read again elsewhere, which would evict other prompts and fill more pods.

// addWarmPodsLocked adds to the candidates the pods without a free slot that have more of the prompt cached than any with
// room. The request waits for such a pod in the engine's own queue, where all agents count it. If the pod must not be sent
// more, the request waits in the gateway instead; choice.awaited lists those pods.
func (p *Pool) addWarmPodsLocked(now time.Time, choice *podChoice, req *regions.Request) {
	choice.awaited = choice.awaited[:0]
	if len(req.Prefix) == 0 || len(req.Tried) > 0 || p.restrainsLocked(now, req) {
		return
	}
	held := now.Sub(cmp.Or(req.HeldSince, now))
	longest := 0
	for i := range choice.candidates {
		longest = max(longest, choice.candidates[i].Cached)
	}
	for _, b := range choice.full {
		if !b.trusted() || b.open() < b.slots {
			continue
		}
		c, _ := b.candidate(now, b.slots)
		p.describeCache(now, b, req, &c)
		service := b.model.residence.Value().Duration()
		switch {
		case c.Cached <= longest:
			continue
		case !req.Overtakes && b.mayQueue(now, c.ModelInFlight, &p.options):
		case req.HeldSince.IsZero(), held >= service:
			continue
		default:
			// The longer the request has waited, the more requests seem to be ahead of it.
			c.ModelInFlight += int(time.Duration(c.Parallel) * held / service)
			choice.awaited = append(choice.awaited, b)
		}
		choice.add(b, &c)
	}
}

// mayQueue reports whether a pod with so many requests may be sent another that has to wait inside it. The operator's
// maximum and the pod's refusals rule that out.
func (b *backend) mayQueue(now time.Time, inFlight int, o *Options) bool {
	given, _ := b.given(now, o)
	limit := b.estimator.Refusals.Slots(cmp.Or(given.Configured, math.MaxInt))
	return inFlight < limit && !now.Before(b.fullUntil)
}

// parallel returns how many requests the pod can be expected to run at once. An engine that counts its tokens batches
// requests, and is only briefly below the most that it has run. Any other may run one at a time, unless its size is stated.
func (b *backend) parallel() int {
	switch shown := b.estimator.Shown(); {
	case b.source != regions.SlotsLearned, b.facts.Generated > 0:
		return max(b.slots, shown.Running)
	case shown.Full:
		return max(1, min(shown.Running, b.model.parallel))
	default:
		return max(1, b.model.parallel)
	}
}

const (
	// readPerGenerated is about how many bytes of a prompt a GPU reads while it generates one byte of a response.
	readPerGenerated = 150

	// assumedAnswerBytes is the size of a response until one has ended: about 200 tokens.
	assumedAnswerBytes = 800
)

// serviceBytes returns the prompt bytes that a pod reads in the time for which a request holds its slot. Only streams show
// how fast it reads, so other responses count by their size. Waits are left out, or an overload would make moves seem cheap.
func (m *model) serviceBytes() int {
	measured := float64(m.promptBytes.Value()) + m.generating.Value().Duration().Seconds()*m.prefillRate()
	bySize := readPerGenerated * float64(m.answerBytes.Value())
	return cmp.Or(int(min(max(measured, bySize), maxPrefill)), readPerGenerated*assumedAnswerBytes)
}
