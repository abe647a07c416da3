package agent

import (
	"context"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/regions"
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
			a.log.Debug("rejected status probe", "error", err)
		}
		return answer
	}
}

// publish renews what the agent says of its region, twice a second and at
// once when pods or drain change; gossip sends it.
func (a *Agent) publish(ctx context.Context) error {
	tick := time.NewTicker(regions.StatusEvery)
	defer tick.Stop()
	heard := opinions{log: a.log}
	for {
		now := a.opts.Now()
		heard.tell(now, a.pool.Pods())
		models := a.pool.Models(now, a.proxy.Waiting())
		a.facts.Store(a.count(now, models))
		if !a.opts.Standalone {
			a.obey(now)
			if err := a.gossip.PublishStatus(a.status(models)); err != nil {
				a.log.Error("failed to publish status", "error", err)
			}
			a.spill.Divide(now)
			a.spill.Replan(now)
			a.forgetPeers(now)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.pool.Changed():
		case <-a.news:
		case <-tick.C:
		}
	}
}

// nudge wakes the publisher.
func (a *Agent) nudge() { wake(a.news) }

// wake leaves one wake-up, if none waits.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
