package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A request may wait for a full pod that has its prompt cached (a warm pod), even though another pod has a free slot. If
// requests left their pod whenever it was full, their prompts would be read again on other pods, which would evict other
// prompts and fill more pods.

// addWarmPodsLocked adds to the candidates each full pod that has more of req's prompt cached than any pod with room. If
// the selector picks such a pod, the request waits in the engine's own queue, where all agents count it. If that pod must
// not be sent another request, the request waits in the gateway instead; choice.awaited lists those pods.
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
			// The longer the request has waited, the higher the pod's load is made to look, so that another pod wins in the end.
			c.ModelInFlight += int(time.Duration(c.Parallel) * held / service)
			choice.awaited = append(choice.awaited, b)
		}
		choice.add(b, &c)
	}
}

// mayQueue reports whether the pod, which holds inFlight requests, may be sent another request that will have to wait
// inside it. It may not if that would exceed the operator's maximum or a limit learned from the pod's refusals, or during
// the pause after a refusal.
func (b *backend) mayQueue(now time.Time, inFlight int, o *Options) bool {
	given, _ := b.given(now, o)
	limit := b.estimator.Refusals.Slots(cmp.Or(given.Configured, math.MaxInt))
	return inFlight < limit && !now.Before(b.fullUntil)
}

// parallel returns how many requests the pod can be expected to run at once. If the pod's size is stated, its slots count
// in full. So do those of an engine with a token counter, because such an engine batches requests and runs fewer than its
// best only briefly. Any other engine may run one request at a time, so only the concurrency that was observed counts.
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

	// assumedAnswerBytes is the size that a model's responses are assumed to have until one has ended. It is about 200 tokens.
	assumedAnswerBytes = 800
)

// serviceBytes returns the model's mean service time in units of prompt bytes: how many bytes a pod could read in the time
// for which one request holds its slot. Only streams show how fast a pod reads, so for other responses the result is
// estimated from their size. Time spent in queues is left out, or an overload would make it seem cheap to move a request
// away from its cache.
func (m *model) serviceBytes() int {
	measured := float64(m.promptBytes.Value()) + m.generating.Value().Duration().Seconds()*m.prefillRate()
	bySize := readPerGenerated * float64(m.answerBytes.Value())
	return cmp.Or(int(min(max(measured, bySize), maxPrefill)), readPerGenerated*assumedAnswerBytes)
}
