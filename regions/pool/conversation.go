package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
)

// With least connections, a conversation stays on the pod that served its last turn while that pod is nearly as good as
// the best. These constants define "nearly".
const (
	// The pod may have extraRequests more than the best, plus 1/extraShare of the best's.
	extraRequests, extraShare = 2, 8

	// The difference is at most 1/extraSlots of the pod's slots, so that it is none on pods that run few requests.
	extraSlots = 4

	// The pod may have more prompt bytes to read first, up to extraReading times those that it has cached. Reading
	// those again elsewhere would delay both this request and later ones.
	extraReading = 2

	// extraPace is how much slower the pod may be.
	extraPace = 1.5
)

// home is the pod that served a conversation's last turn.
type home struct {
	backend *backend // nil if there is none
	match   kvcache.Match
}

// keepsConversations reports whether the model's conversations are followed by their turns. Cache-aware balancing
// follows their blocks instead, and the other algorithms have their own rules.
func (m *model) keepsConversations() bool {
	_, isLeastConnections := m.selector.(balance.LeastConnections)
	return isLeastConnections && len(m.backends) > 1
}

// findHomeLocked sets p.home for a request.
func (p *Pool) findHomeLocked(now time.Time, m *model, req *regions.Request) {
	p.home = home{}
	if !m.keepsConversations() {
		return
	}
	holder, match := p.options.Prefixes.FindTurn(now, req, p.isHolderLocked)
	if match.Continues {
		p.home = home{p.holders[holder].backend(m.name), match}
	}
}

// preferHomeLocked returns the index of the candidate to use in place of the selector's choice: the conversation's home
// if that is nearly as good, or else the choice itself.
func (p *Pool) preferHomeLocked(now time.Time, chosen int) int {
	s := p.home.backend
	i := slices.Index(p.backends, s)
	if i < 0 {
		return chosen
	}
	c := &p.candidates[i]
	c.Cached = s.cache.retention.Expect(now, p.home.match)
	if nearlyAsGood(c, &p.candidates[chosen], s.runsOneMore(c.ModelInFlight)) {
		return i
	}
	return chosen
}

// runsOneMore reports whether a pod with a free slot is known to run another request beside so many. If its slots are
// only a guess, it may run one at a time. An engine that counts its tokens batches requests.
func (s *backend) runsOneMore(inFlight int) bool {
	return s.source != regions.SlotsLearned || s.facts.Generated > 0 || inFlight < s.model.parallel
}

// nearlyAsGood reports whether a conversation loses next to nothing on c, compared with the best candidate.
func nearlyAsGood(c, best *balance.Candidate, runsOneMore bool) bool {
	extra := slotShare(best) / extraShare
	if runsOneMore {
		extra += extraRequests * float64(regions.Slots(1)) / float64(max(c.ModelSlots, best.ModelSlots))
	}
	isLoaded := slotShare(c)-slotShare(best) > min(extra, 1.0/extraSlots)
	isReading := c.Prefill-best.Prefill > extraReading*c.Cached
	isSlow := float64(c.Pace) > extraPace*float64(max(best.Pace, regions.Whole))
	return !isLoaded && !isReading && !isSlow
}

// slotShare returns a candidate's requests per slot, with one more request.
func slotShare(c *balance.Candidate) float64 {
	return float64(regions.Slots(c.InFlight+1)) / float64(c.ModelSlots)
}

// recordTurn records that the lease's pod is now the home of the request's conversation. stays means that it was before.
func (l *Lease) recordTurn(now time.Time, req *regions.Request, stays bool) {
	p, s := l.pool, l.backend
	if !s.model.keepsConversations() {
		return
	}
	p.options.Prefixes.AddTurn(now, kvcache.HolderOf(string(s.pod.id)), req)
	if stays {
		l.forecast = &kvcache.Forecast{Match: p.home.match, PromptBytes: req.PromptBytes, By: l.by}
	}
}
