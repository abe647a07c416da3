// Package poderrors finds the pods that keep failing a large part of their requests, for operators. Retries hide such a
// pod from clients, and its successes keep it in rotation. The package performs no I/O and reads no clock.
package poderrors

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Result says how a request has ended on a pod.
type Result uint8

// The results.
const (
	Served Result = iota
	Failed        // the request may be at fault
	Proven        // it failed, and another pod or region then served it
)

// Attempt is one request on one pod.
type Attempt struct {
	core.BackendID
	By     sender.ID
	Ended  time.Time
	Result Result
}

// Pods holds the results of each pod that has recently failed a request. The zero value is ready to use, and it is safe
// for concurrent use.
type Pods struct {
	any     atomic.Bool
	mu      sync.Mutex
	watched map[core.BackendID]*history
}

// Any reports whether a pod is being watched. If not, [Pods.Add] ignores served requests.
func (p *Pods) Any() bool { return p.any.Load() }

// Add records an attempt, which may have ended a while ago.
func (p *Pods) Add(a Attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.watched[a.BackendID]
	if h == nil {
		if a.Result == Served {
			return
		}
		h = p.watchLocked(a.Ended, a.BackendID)
	}
	h.add(periodOf(a.Ended), a.By, a.Result)
	if a.Result != Served {
		h.lastFailure = max(h.lastFailure, periodOf(a.Ended))
	}
}

func (p *Pods) watchLocked(now time.Time, at core.BackendID) *history {
	p.expireLocked(now)
	if p.watched == nil {
		p.watched = map[core.BackendID]*history{}
	}
	p.watched[at] = new(history)
	p.any.Store(true)
	return p.watched[at]
}

func (p *Pods) expireLocked(now time.Time) {
	maps.DeleteFunc(p.watched, func(_ core.BackendID, h *history) bool { return periodOf(now) >= h.lastFailure+keptPeriods })
	p.any.Store(len(p.watched) > 0)
}

// Failing returns the pods that keep failing, in no particular order.
func (p *Pods) Failing(now time.Time) (all []overload.FailingPod) {
	p.mu.Lock()
	p.expireLocked(now)
	watched := maps.Clone(p.watched)
	p.mu.Unlock()
	for at, h := range watched {
		p.mu.Lock() // for one pod at a time, so that requests do not wait for all
		if n, isFailing := h.judge(periodOf(now)); isFailing {
			all = append(all, overload.FailingPod{Pod: string(at.Pod), Model: string(at.Model), Failed: n.failed, Requests: n.requests})
		}
		p.mu.Unlock()
	}
	return all
}
