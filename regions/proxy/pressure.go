package proxy

import (
	"maps"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/poderrors"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// maxReportedKeys is how many keys of a model a report names. It sums the rest.
const maxReportedKeys = 32

// Pressure returns the keys that hold and wait for the local pods, the recent times to first token, and the pods that keep
// failing.
func (p *Proxy) Pressure() overload.Report {
	now := p.opts.Now()
	models := map[core.ModelName]overload.Model{}
	for name, terms := range p.localHolders() {
		models[name] = overload.Model{Holders: overload.Sum(maxReportedKeys, terms)}
	}
	for name, s := range p.metrics.models.All() {
		m := models[name]
		m.TTFT, m.Samples = s.firstToken.Recent(now)
		if m.Samples == 0 {
			m.TTFT, m.Samples = s.firstByte.Recent(now)
		}
		models[name] = m
	}
	r := overload.Report{Region: string(p.opts.Region), Pods: slices.DeleteFunc(p.podErrors.Failing(now), p.isGone)}
	for _, name := range slices.Sorted(maps.Keys(models)) {
		if m := models[name]; m.Samples > 0 || len(m.Keys) > 0 {
			m.Name = string(name)
			r.Models = append(r.Models, m)
		}
	}
	return r
}

// localHolders returns terms that add up to the requests of each key and user, less those in other regions, whose gateways
// count them.
func (p *Proxy) localHolders() map[core.ModelName]overload.Holders {
	terms := map[core.ModelName]overload.Holders{}
	add := func(model core.ModelName, key, user string, running, queued int) {
		requests := overload.Requests{Running: running, Queued: queued}
		h := terms[model]
		h.Keys = append(h.Keys, overload.Key{ID: key, Requests: requests})
		if user != "" {
			h.Users = append(h.Users, overload.User{Key: key, Name: user, Requests: requests})
		}
		terms[model] = h
	}
	p.local.Queue.EachUser(add)
	p.evicting.Lock()
	defer p.evicting.Unlock()
	for at, attempts := range p.inFlight.list() {
		for _, a := range attempts {
			if a.kind == retry.Peer && !a.x.req.NoSlot {
				add(at.Model, a.x.req.Key, a.x.req.User, -1, 0)
			}
		}
	}
	return terms
}

func (p *Proxy) isGone(f overload.FailingPod) bool {
	pod, known := p.local.Pool.Pod(core.PodID(f.Pod), core.ModelName(f.Model))
	return !known || pod.State == core.PodGone
}

// recordWait records how long the client has waited for a pod's first output. Low priority waits by choice.
func (a *podAttempt) recordWait() {
	x := a.x
	if a.resuming || x.req.Class == core.ClassLow {
		return
	}
	mean := &x.series().firstByte
	if a.streamed {
		mean = &x.series().firstToken
	}
	now := a.begun.Add(a.ttft())
	mean.Add(now, x.forwardedWait.age+now.Sub(x.begun))
}

// judgeAttempts passes the attempts that have ended since its last call to package poderrors.
func (x *exchange) judgeAttempts() {
	if x.req.NoSlot || x.account.Arrived.IsZero() { // without a gateway, attempts have no times
		return
	}
	tries := x.account.Attempts
	for len(tries) > 0 && tries[0].Judged {
		tries = tries[1:]
	}
	for i := range tries {
		try := &tries[i]
		try.Judged = true
		isRoutine := try.End == core.EndServed && !x.proxy.podErrors.Any()
		if isRoutine || try.Spilled {
			continue
		}
		if result, counts := resultOnPod(try, tries); counts {
			x.proxy.podErrors.Add(poderrors.Attempt{
				BackendID: core.BackendID{Pod: core.PodID(try.To), Model: x.req.Model}, By: sender.Of(&x.req.Request),
				Ended: x.account.Arrived.Add(try.Start + try.Took), Result: result,
			})
		}
	}
}

// resultOnPod returns what one of a request's attempts says about its pod. A request that fails everywhere says nothing.
func resultOnPod(try *meter.Attempt, all []meter.Attempt) (_ poderrors.Result, counts bool) {
	elsewhere := func(is func(*meter.Attempt) bool) bool {
		for i := range all {
			if all[i].To != try.To && is(&all[i]) {
				return true
			}
		}
		return false
	}
	switch {
	case !hasFailed(try):
		return poderrors.Served, hasServed(try)
	case elsewhere(hasServed):
		return poderrors.Proven, true
	default:
		return poderrors.Failed, !elsewhere(hasFailed)
	}
}

func hasFailed(try *meter.Attempt) bool { return try.End.Resumable() || try.End == core.EndTimeout }

func hasServed(try *meter.Attempt) bool {
	return try.End == core.EndServed && try.Status < http.StatusBadRequest
}
