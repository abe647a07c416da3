package agent

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// Status returns the region's current status, as this agent sees it.
func (a *Agent) Status() core.Status {
	s, adapters := a.status(a.modelStatuses(a.opts.Now()))
	s.Models = append(s.Models, adapters.besides(s.Models)...)
	roster.SortEntries(s.Models)
	return s
}

// StatusUpTo is like [Agent.Status], but leaves out the LoRA adapters if the region has more than so many names.
func (a *Agent) StatusUpTo(names int) core.Status {
	if len(a.models()) <= names {
		return a.Status()
	}
	s, _ := a.status(a.modelStatuses(a.opts.Now()))
	return s
}

// modelStatuses describes each model's pods and queue.
func (a *Agent) modelStatuses(now time.Time) []core.ModelStatus {
	models := a.local.Models(now)
	if !a.spillsOnlyWhenFull.Load() {
		a.local.DescribeTraffic(now, models, a.algorithmOf)
	}
	return models
}

// status builds the region's current status, with entries for the models and routes, and describes the adapters apart.
// Gossip fills in Agent, Epoch and Version.
func (a *Agent) status(models []core.ModelStatus) (core.Status, *adapterStatuses) {
	current := a.catalog.Load()
	a.addIndicators(models)
	for _, configured := range current.configured {
		if m := roster.FindEntry(models, configured.Name); m != nil {
			m.Host = configured.Host
		}
	}
	access, adapters := a.access.Load(), a.describeAdapters(current.adapterGroups, models)
	models = withAliases(a.namesUnder(access), current.listing, models, adapters, a.isDownEverywhere)
	geographies, drain := a.geographies(a.opts.Region), a.drainedBy()
	return core.Status{
		Region: a.opts.Region, Location: a.opts.Location, Endpoints: a.currentEndpoints(), Models: models,
		Draining: drain.Draining, LastingDrain: drain.isLasting, Stopping: a.stopped.Load() != 0,
		TicketKey: a.ticketKey(), ExtraPaths: *a.extraPaths.Load(), ConfigHash: access.digest, Spills: a.largestSpills(),
		Geographies: geographies, Restricted: len(geographies) > 0 || a.restricted.Load(),
		Access: a.accessReport(access), Forwarded: a.forwardedModels(models),
	}, adapters
}

// statusResponder returns the handler for directors' status probes. Rejected
// probes are counted, and logged at debug level to help diagnose a
// misconfigured director.
func (a *Agent) statusResponder() func(question string, now time.Time) []byte {
	directors, probes := challenge.NewRespondent(a.opts.Region, a.opts.Gossip.Roots), newStatusProbeCounter(a.opts.Registry)
	return func(question string, now time.Time) []byte {
		answer, err := directors.Respond(question, a.gossip, now)
		probes.WithLabelValues(resultOf(err)).Inc()
		if err != nil {
			a.log.Debug("rejected status probe", "error", err)
		}
		return answer
	}
}

// publish updates the region's status for gossip twice a second, and
// immediately when a pod or the drain state changes.
func (a *Agent) publish(ctx context.Context) error {
	tick := wakeup.NewTicker(core.StatusEvery)
	defer tick.Stop()
	conditions, changed := map[core.ModelName]condition{}, false
	var folder roster.Folder
	for {
		now := a.opts.Now()
		a.verdicts.update(now)
		models := a.modelStatuses(now)
		a.logFailing(conditions, models)
		a.facts.Store(a.scaleFacts(now, models))
		if !a.opts.Standalone {
			a.applyDrainOverride(now)
			a.applyRetirements(now)
		}
		status, adapters := a.status(models)
		if !a.opts.Standalone {
			a.publishStatus(now, &folder, status, adapters)
			a.local.Tick(now, a.gossip.Snapshot().Region(a.opts.Region))
			a.moveFollowerConnections(now)
			a.forgetPeers(now)
		}
		a.health.Store(a.health.Load().next(now, status.Models, adapters))
		a.reportDanglingRoutes(now)
		a.watchdog.Advance()
		if changed {
			a.coalesce(ctx)
		}
		changed = false
		select {
		case <-ctx.Done():
			return nil
		case <-a.pool.Changed():
			changed = true
		case <-a.publishNow:
		case <-tick.C:
		}
	}
}

// requestPublish wakes the status publisher.
func (a *Agent) requestPublish() { wakeup.Notify(a.publishNow) }
