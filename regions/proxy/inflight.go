package proxy

import (
	"maps"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/podqueue"
)

// inFlight tracks the running attempts per destination and model.
type inFlight struct {
	mu        sync.Mutex
	at        map[core.BackendID]map[*attempt]struct{}
	histories map[core.BackendID]*podqueue.History // see podwait.go
}

func (f *inFlight) begin(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := a.backendID
	if f.at[s] == nil {
		f.at[s] = map[*attempt]struct{}{}
	}
	f.at[s][a] = struct{}{}
}

func (f *inFlight) end(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.at[a.backendID], a)
}

// dropIfEmpty frees the entry of a destination without attempts. A pod's entry is instead used again, until [Proxy.Keep].
func (f *inFlight) dropIfEmpty(at core.BackendID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.at[at]) == 0 {
		delete(f.at, at)
	}
}

func (f *inFlight) count(at core.BackendID) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.at[at])
}

// list returns the running attempts of each destination and model that has any.
func (f *inFlight) list() map[core.BackendID][]*attempt {
	f.mu.Lock()
	defer f.mu.Unlock()
	running := map[core.BackendID][]*attempt{}
	for at, attempts := range f.at {
		if len(attempts) > 0 {
			running[at] = slices.Collect(maps.Keys(attempts))
		}
	}
	return running
}

// PodOut records whether a pod is out of rotation for a model. Requests that are silent on such a pod are copied to
// another if they can be retried or resumed, except for those that may have paused it.
func (p *Proxy) PodOut(pod core.PodID, model core.ModelName, out bool) {
	p.inFlight.mu.Lock()
	defer p.inFlight.mu.Unlock()
	running := p.inFlight.at[core.BackendID{Pod: pod, Model: model}]
	if out {
		holdCauses(running)
	}
	for a := range running {
		a.watchdog.Abandon(out)
	}
}

// Keep frees the state of pods that hold no request. Call it with the current pods whenever they change.
func (p *Proxy) Keep(pods []core.Pod) {
	isListed := map[core.PodID]bool{}
	for i := range pods {
		isListed[pods[i].ID] = true
	}
	p.inFlight.mu.Lock()
	defer p.inFlight.mu.Unlock()
	maps.DeleteFunc(p.inFlight.at, func(_ core.BackendID, running map[*attempt]struct{}) bool { return len(running) == 0 })
	maps.DeleteFunc(p.inFlight.histories, func(at core.BackendID, _ *podqueue.History) bool { return !isListed[at.Pod] })
}

// forget frees the histories of removed models.
func (f *inFlight) forget(isRemoved func(core.ModelName) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.histories, func(at core.BackendID, _ *podqueue.History) bool { return isRemoved(at.Model) })
}
