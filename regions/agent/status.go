package agent

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// status is what the agent says of its region now. Agent, epoch and version are
// gossip's to add.
func (a *Agent) status(models []regions.ModelStatus) regions.Status {
	current := a.catalog.Load()
	models = a.withAdapters(current, models)
	for i := range models {
		m := &models[i]
		if j := slices.IndexFunc(current.configured, func(c Model) bool { return c.Name == m.Name }); j >= 0 {
			m.Host = current.configured[j].Host
		}
	}
	return regions.Status{
		Region: a.opts.Region, Location: a.opts.Location, Endpoints: a.opts.Endpoints, Models: models,
		Draining: a.drainedBy().Draining, Stopping: a.stopped.Load() != 0,
		TicketKey: a.tickets.publicKey(), ExtraPaths: *a.extraPaths.Load(),
	}
}

// respond gives what answers a director's questions for the region's status. What others ask
// is counted, and logged for who looks for a director's mistake.
func (a *Agent) respond() func(question string, now time.Time) []byte {
	directors, asked := challenge.NewRespondent(a.opts.Region, a.opts.Gossip.Roots), questions(a.opts.Registry)
	return func(question string, now time.Time) []byte {
		answer, err := directors.Respond(question, a.gossip, now)
		asked.WithLabelValues(resultOf(err)).Inc()
		if err != nil {
			a.log.Debug("a question for the status is not answered", "error", err)
		}
		return answer
	}
}

// drain is why the region takes no new clients, if it does not.
type drain struct {
	Draining bool      `json:"draining"`
	Reason   string    `json:"reason,omitempty"`
	Since    time.Time `json:"since,omitzero"`
}

// drains reports whether the region takes no new clients. An agent that stops
// takes none whatever an operator says.
func (a *Agent) drains() bool { return a.drainedBy().Draining || a.stopped.Load() != 0 }

// drainedBy is why the region is drained, if it is: it was told here, or an operator told
// the fleet.
func (a *Agent) drainedBy() *drain {
	if here := a.drain.Load(); here.Draining || a.ordered.Load() == nil {
		return here
	}
	return a.ordered.Load()
}

// obey drains the region while an operator's word does. Directors know of it by
// themselves; so does who asks the gateway whether it is ready, and other regions when no
// director is left.
func (a *Agent) obey(now time.Time) {
	standing := override.Stand(a.gossip.Overrides(), now)
	o, was := standing.Drained(a.opts.Region), a.ordered.Load()
	switch {
	case o == nil && was != nil:
		a.ordered.Store(nil)
		a.log.Info("drain", "from", true, "to", a.drain.Load().Draining, "reason", "no operator's word drains the region any more")
	case o != nil && (was == nil || !was.Since.Equal(o.At.Time())):
		a.ordered.Store(&drain{Draining: true, Reason: o.By(), Since: o.At.Time()})
		a.log.Info("drain", "from", was != nil, "to", true, "reason", o.By())
	}
}

// Drain takes the region out of the plan, or puts it back. Requests that still
// come are served: the clients have not heard yet.
func (a *Agent) Drain(draining bool, reason string) {
	old := a.drain.Load()
	if old.Draining == draining {
		return
	}
	d := &drain{Draining: draining, Reason: reason}
	if draining {
		d.Since = a.opts.Now()
	}
	a.drain.Store(d)
	a.log.Info("drain", "from", old.Draining, "to", draining, "reason", reason)
	a.nudge()
}
