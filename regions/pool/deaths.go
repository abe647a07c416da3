package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const (
	// maxDeaths is how many deaths a model remembers.
	maxDeaths = 64
	// crashReportedFor is how long statuses report a crash. It covers several lost statuses.
	crashReportedFor = 5 * time.Second
)

// Death records that a pod's server or engine went down, without notice from discovery or from the engine.
type Death struct {
	Pod core.PodID
	At  time.Time
	// Suspects counts the requests that had already lost a pod when they lost this one; see [Lease.RecordCrashSuspect].
	Suspects int
}

// noteDeath records a death if the new result of the health checks shows one. Call it before that result is applied.
func (b *backend) noteDeath(now time.Time, c verdict.Checks) {
	hasServed := b.checks.outages > 0 || b.ejection.state.Pod() != core.PodGone
	wasOff := b.checks.latest.Down() || b.checks.latest.Finding == verdict.Suspended || b.checks.latest.Finding == verdict.Unchecked
	if !c.Down() || wasOff || !hasServed || !b.discovery.isStaying() {
		return
	}
	b.model.health.deaths.add(Death{Pod: b.pod.id, At: now})
}

// deaths holds the latest deaths among a model's pods, oldest first.
type deaths []Death

func (ds *deaths) add(d Death) { *ds = append((*ds)[max(0, len(*ds)+1-maxDeaths):], d) }

// addSuspect counts a request that was sent to pod at the time sent among the suspects of the first death since then. It
// records a death if there is none.
func (ds *deaths) addSuspect(now time.Time, pod core.PodID, sent time.Time) {
	if i := slices.IndexFunc(*ds, func(d Death) bool { return d.Pod == pod && !d.At.Before(sent) }); i >= 0 {
		(*ds)[i].Suspects++
	} else {
		ds.add(Death{Pod: pod, At: now, Suspects: 1})
	}
}

// hasCrashed returns the value of [core.ModelStatus.Crashed]. Discovery may report a deliberate stop a moment after the
// pod has gone down.
func (m *model) hasCrashed(now time.Time, pods core.PodCounts) bool {
	return pods.Taking() == 0 && slices.ContainsFunc(m.health.deaths, func(d Death) bool {
		return now.Sub(d.At) < crashReportedFor && slices.ContainsFunc(m.backends, func(b *backend) bool {
			return b.pod.id == d.Pod && b.discovery.isStaying()
		})
	})
}

// Deaths returns the recent deaths among the pods of the lease's model, oldest first. It may be called after [Lease.Done].
func (l *Lease) Deaths() []Death {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return slices.Clone(l.backend.model.health.deaths)
}

// RecordCrashSuspect counts the lease's request among the suspects of the death that has ended it, which it records if need
// be. Call it at most once.
func (l *Lease) RecordCrashSuspect(now time.Time) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.backend.model.health.deaths.addSuspect(now, l.backend.pod.id, l.arrival.at)
}
