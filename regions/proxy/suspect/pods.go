package suspect

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// forgetAfter is how long a suspicion outlasts its latest error. It is longer than any ejection.
const forgetAfter = 10 * time.Minute

// Request is a request on a pod.
type Request struct {
	core.BackendID
	By    sender.ID
	Begun time.Time
}

// Pool is the pool of a request that has failed.
type Pool interface {
	// HasOther reports whether any pod but the given ones could have taken the request.
	HasOther(than []core.PodID) bool
	// Eject asks for the ejection of the request's pod, and reports whether that took place. senders is the number of clients
	// that got errors from the pod, and errors is the total. contrasts counts the errors that followed a success on another pod.
	Eject(now time.Time, senders, errors, contrasts int) bool
}

// Pods holds the suspicions of all models. Its zero value is ready for concurrent use.
type Pods struct {
	any atomic.Bool

	mu     sync.Mutex
	models map[core.ModelName]map[core.PodID]*suspicion
	swept  time.Time
}

// Any reports whether there may be a suspect. Otherwise only [Pods.Erred] has an effect.
func (p *Pods) Any() bool { return p.any.Load() }

// Skips reports whether a request that is about to begin should go to another pod.
func (p *Pods) Skips(r Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.models[r.Model][r.Pod]
	return s != nil && !s.takeTurn(r.Begun, r.By)
}

// Served records a valid response, which clears its pod.
func (p *Pods) Served(now time.Time, r Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweepLocked(now)
	delete(p.models[r.Model], r.Pod)
	for _, s := range p.models[r.Model] {
		if s.comparesWith(r) {
			s.peersServed++
			s.servedSinceError = true
		}
	}
}

// Erred records an error that the pod or the request may have caused.
func (p *Pods) Erred(now time.Time, r Request, pool Pool) {
	if !pool.HasOther([]core.PodID{r.Pod}) {
		return // the client has chosen the pod, or there is no peer to compare with
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweepLocked(now)
	own := p.suspectLocked(now, r.BackendID)
	own.addError(now, r)
	suspects := p.models[r.Model]
	allFail := !pool.HasOther(slices.Collect(maps.Keys(suspects)))
	for _, s := range suspects {
		if s != own && s.comparesWith(r) {
			s.peersErred++
			s.servedSinceError = false
		}
		if allFail {
			s.setGap(0)
		}
	}
	if own.isProven() && pool.Eject(now, own.senders.Since(time.Time{}), own.errors, own.contrasts) {
		own.errors, own.skips = 0, 0 // its first request after the ejection is the trial
	}
}

// suspectLocked returns a pod's suspicion, which it creates if needed.
func (p *Pods) suspectLocked(now time.Time, at core.BackendID) *suspicion {
	if p.models == nil {
		p.models = map[core.ModelName]map[core.PodID]*suspicion{}
	}
	if p.models[at.Model] == nil {
		p.models[at.Model] = map[core.PodID]*suspicion{}
	}
	if p.models[at.Model][at.Pod] == nil {
		p.models[at.Model][at.Pod] = &suspicion{first: now, jitter: *rand.NewPCG(uint64(now.UnixNano()), 0)}
	}
	p.any.Store(true)
	return p.models[at.Model][at.Pod]
}

// sweepLocked forgets old suspicions, such as those of pods that are gone. It does so at most once a second.
func (p *Pods) sweepLocked(now time.Time) {
	if now.Sub(p.swept) < time.Second {
		return
	}
	p.swept = now
	for model, suspects := range p.models {
		maps.DeleteFunc(suspects, func(_ core.PodID, s *suspicion) bool { return now.Sub(s.latest) > forgetAfter })
		if len(suspects) == 0 {
			delete(p.models, model)
		}
	}
	p.any.Store(len(p.models) > 0)
}
