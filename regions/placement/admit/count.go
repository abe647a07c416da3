package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxIdleModels bounds the memory for the shares of models without requests, because clients can invent model names. Those
// shares are normally kept for reuse. While more than maxIdleModels models have shares, the shares of a model without a
// queue are freed as soon as its last request ends.
const maxIdleModels = 1024

// Count adds by to the number of waiting and running requests of req's user, key and team. Fair sharing rests on those
// numbers. Add 1 before each [Queues.Offer], and -1 when the request is refused or just before it frees its slot. Keys whose
// requests are not counted are simply served in rotation.
func (ls *Queues) Count(now time.Time, req *core.Request, by int) {
	if req.NoSlot {
		return
	}
	ls.classesOf(req.Model).userOf(req).apply(now, change{open: by})
	if len(ls.shares) > maxIdleModels {
		ls.forgetShares(req.Model)
	}
}

// Count adds by to the number of waiting and running requests of req's user, key and team, on which fair sharing rests. Add
// 1 before each [Admission.Enter], and -1 when the request is refused or just before it frees its slot.
func (a *Admission) Count(now time.Time, req *core.Request, by int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.Count(now, req, by)
}

func (ls *Queues) classesOf(model core.ModelName) *classes {
	cs := ls.shares[model]
	if cs == nil {
		cs = &classes{byKey: ls.opts.ShareByKey}
		ls.shares[model] = cs
	}
	return cs
}

// forgetShares frees a model's shares unless the model has requests or a queue.
func (ls *Queues) forgetShares(model core.ModelName) {
	if ls.byModel[model] == nil && ls.shares[model].isIdle() {
		delete(ls.shares, model)
	}
}

// EachUser calls visit for each user of an API key that holds or waits for slots of a model, once for each model and priority,
// in no particular order. A key's requests that name no user have the user "". running includes requests that were sent to
// another region. visit must be quick, and must not call the Admission.
func (a *Admission) EachUser(visit func(model core.ModelName, key, user string, running, waiting int)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for model, cs := range a.queues.shares {
		for keyLabel, key := range cs.holders {
			if keyLabel.isTeam {
				continue
			}
			for userLabel, user := range key.members {
				if !user.isIdle() {
					visit(model, keyLabel.name, userLabel.name, user.held(), user.queued)
				}
			}
		}
	}
}
