package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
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
	Pod regions.PodID
	At  time.Time
	// Suspects counts the requests that had already lost a pod when they lost this one; see [Lease.Indict].
	Suspects int
}

// noteDeath records a death if the new result of the health checks shows one. Call it before that result is applied.
func (b *backend) noteDeath(now time.Time, c verdict.Checks) {
	hasServed := b.outages > 0 || b.outlier.Pod() != regions.PodGone
	wasOff := b.probed.Down() || b.probed.Finding == verdict.Suspended || b.probed.Finding == verdict.Unchecked
	if !c.Down() || wasOff || !hasServed || !b.listed || b.terminating {
		return
	}
	b.model.health.addDeath(Death{Pod: b.pod.id, At: now})
}

func (h *health) addDeath(d Death) {
	h.deaths = append(h.deaths[max(0, len(h.deaths)+1-maxDeaths):], d)
}

// hasCrashed returns the value of [regions.ModelStatus.Crashed]. Discovery may report a deliberate stop a moment after the
// pod has gone down.
func (m *model) hasCrashed(now time.Time, pods regions.PodCounts) bool {
	return pods.Taking() == 0 && slices.ContainsFunc(m.health.deaths, func(d Death) bool {
		return now.Sub(d.At) < crashReportedFor && slices.ContainsFunc(m.backends, func(b *backend) bool {
			return b.pod.id == d.Pod && b.listed && !b.terminating
		})
	})
}

// Deaths returns the recent deaths among the pods of the lease's model, oldest first. It may be called after [Lease.Done].
func (l *Lease) Deaths() []Death {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return slices.Clone(l.backend.model.health.deaths)
}

// Indict counts the lease's request among the suspects of the death that has ended it, which it records if need be. Call it
// at most once.
func (l *Lease) Indict(now time.Time) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	h, pod := &l.backend.model.health, l.backend.pod.id
	if i := slices.IndexFunc(h.deaths, func(d Death) bool { return d.Pod == pod && !d.At.Before(l.claimedAt) }); i >= 0 {
		h.deaths[i].Suspects++
	} else {
		h.addDeath(Death{Pod: pod, At: now, Suspects: 1})
	}
}
