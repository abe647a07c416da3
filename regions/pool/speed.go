package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// lateToken is the least time that a stream waits for its first token before the wait so far is taken as a sample. If
	// only finished waits counted, the most severe slowdowns would be the last to be noticed.
	lateToken = 2 * time.Second

	// overdueRun is how many calls in a row must be overdue before their waits so far are taken as samples. One call may
	// simply have a long response.
	overdueRun = 8

	// othersMargin is how many times longer than usual a healthy pod may take to read the prompts that are ahead of a
	// stream. Any further delay counts against the pod's speed.
	othersMargin = 2

	// anyChance is a sampling error that explains any difference of speed.
	anyChance = 10 * core.Whole
)

// modelSpeed measures how fast a model's pods are, so that other regions can be compared with this one.
type modelSpeed struct {
	whole speedometer // finished requests
	start speedometer // first tokens, which show a slowdown sooner, but also have other causes

	crowding crowding
	output   balance.Mean[int64] // the tokens of a response
	calls    []*Lease            // the first overdueRun calls, which are not streamed, since the latest call that was served

	withholders sender.Recent // the senders of streams that withheld tokens
	withheld    time.Time     // when such a stream last may have distorted start
	streamed    time.Time     // when a stream last ended that had withheld none
}

// Speed returns the named model's speed, as its status has it, and how much each further request in a batch slows the others.
func (p *Pool) Speed(now time.Time, name core.ModelName) (_ core.Speed, crowding float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models.byName[name]; m != nil {
		return m.speed.whole.status(), m.speed.crowding.value(now, m.speed.whole.usual.Took.Duration())
	}
	return core.Speed{}, 0
}

// recordWithheld records the end of a stream that withheld tokens, whose first token may have been late on a fast pod. That is
// harmless while few senders have such streams and another has none, because [atypicalSenders] then finds those that are late.
func (s *modelSpeed) recordWithheld(now time.Time, by sender.ID) {
	s.withholders.Add(now, by)
	var sampled sender.Recent // a sender that has only calls cannot show which first tokens are late
	for i := range s.start.samples {
		sampled.Add(s.start.samples[i].At, s.start.samples[i].By)
	}
	sampled.Add(now, by)
	if s.withholders.Since(now.Add(-speedLife)) > sender.Doubted(sampled.Since(now.Add(-evidenceFor))) {
		s.withheld = now
	}
}

// startStatus returns the speed of first tokens. If withheld tokens may have distorted it, its margin rules out any comparison.
// Only the end of a stream shows whether it has withheld any, so the same applies until one has ended.
func (s *modelSpeed) startStatus(now time.Time) core.Speed {
	out := s.start.status()
	if out.IsKnown() && (now.Sub(s.withheld) < speedLife || now.Sub(s.streamed) >= speedLife) {
		out.Chance, out.Usual = anyChance, 0
	}
	return out
}

// forget discards what was measured, once it no longer describes the pods.
func (s *modelSpeed) forget() {
	s.whole.forget()
	s.start.forget()
	s.calls, s.crowding = nil, crowding{}
}

// update publishes what the latest samples show.
func (s *modelSpeed) update(now time.Time) {
	s.sampleOverdueCalls(now)
	s.whole.update(now)
	s.start.update(now)
}

// watchCall records the start of the lease's request, which is not streamed.
func (l *Lease) watchCall() {
	isComparable := !l.mayBeQueued() && !l.arrival.loads && !l.demand.hasMedia && l.demand.choices == 1
	if s := &l.backend.model.speed; len(s.calls) < overdueRun && isComparable {
		s.calls = append(s.calls, l)
	}
}

// endCall records the end of the lease's request. If it was served, the requests that began before it may simply be long.
func (l *Lease) endCall(end core.End) {
	s := &l.backend.model.speed
	if end == core.EndServed && len(s.calls) > 0 && !l.arrival.at.Before(s.calls[0].arrival.at) {
		s.calls = slices.Delete(s.calls, 0, len(s.calls))
	}
	s.calls = slices.DeleteFunc(s.calls, func(call *Lease) bool { return call == l })
}

// sampleOverdueCalls takes samples from a run of overdue calls, as if they had just finished with responses of the mean size.
// Otherwise a region whose calls outlast their clients would never show that it is slow. If the responses were merely long, their
// own samples correct the speed when they end.
func (s *modelSpeed) sampleOverdueCalls(now time.Time) {
	due := max(lateToken, overdueFactor*s.whole.usual.Took.Duration(), s.whole.published.Took.Duration())
	if len(s.calls) < overdueRun || !s.whole.usual.IsKnown() || now.Sub(s.calls[overdueRun-1].arrival.at) < due {
		return
	}
	for _, l := range s.calls {
		prompt := float64(meter.Estimate(int(l.prompt.size.prompt)))
		if sample, ok := l.weigh(now, workSample{prompt: prompt, output: float64(s.output.Value()), took: now.Sub(l.arrival.at)}); ok {
			sample.limitTo(s.whole.usual)
			s.whole.samples.Add(now, l.by, sample)
		}
	}
}

// sampleSpeed adds the time that the lease's stream has waited for its first token to the samples of the model's speed, at
// most once for each stream. It skips streams that may be queued inside their pod. The wait for a prompt with media, or behind
// prompts that the backlog lacks, shows only whether its sender is typical.
func (l *Lease) sampleSpeed(now time.Time, waited core.Micros) {
	s := &l.backend.model.speed.start
	if l.stream.sampled || l.prompt.unseen == 0 || l.mayBeQueued() {
		return
	}
	l.stream.sampled = true
	w := workSample{prompt: float64(meter.Estimate(l.prompt.unseen)), took: l.stream.ownShare(waited).Duration()}
	fast, slow := 1+w.prompt/mostRead, 1+l.demand.reading
	sample := speedSample{workSample: w, works: extremes{fast, slow, fast, slow}, counted: l.demand.hasMedia || l.mayFollowOtherPrompts()}
	// The time that the pod spent on other streams' prompts says nothing about its speed, and is left out. Any delay beyond
	// what those prompts can explain does count. A short prompt's time is mostly overhead, which streams do not share, so
	// leaving time out must not feign a faster pod.
	if _, most := sample.timeAt(s.usual); most > 0 && l.stream.uncached > 0 {
		forOthers := othersMargin * float64(most) * float64(l.stream.work-l.stream.uncached) / float64(l.stream.uncached)
		least, _ := sample.timeAt(cmp.Or(s.published, s.usual))
		sample.took = max(sample.took, waited.Duration()-time.Duration(forOthers), min(waited.Duration(), least))
	}
	s.samples.Add(now, l.by, sample)
}

// mayFollowOtherPrompts reports whether the lease's stream may have waited longer for prompts outside the pod's backlog than for its
// own. Those are the prompts of calls, and prompts with media. Nothing shows when the pod reads them, so their time cannot be left out.
func (l *Lease) mayFollowOtherPrompts() bool {
	backlog := slowestReading(float64(meter.Estimate(l.stream.work - l.stream.uncached)))
	return max(0, l.demand.unread-backlog)+l.mediaMeanwhile() > 1+l.demand.reading
}

// sampleLateStreams takes a speed sample from each stream that is still waiting for a late first token; see lateToken.
func (m *model) sampleLateStreams(now time.Time) {
	for _, b := range m.backends {
		for _, l := range b.streams.starting {
			if waited := now.Sub(l.arrival.at); !b.stall.stalled && waited >= max(lateToken, m.latency.firstTokenDue(l.stream.mostWork)) {
				l.sampleSpeed(now, core.MicrosOf(waited))
			}
		}
	}
}

// isTypical reports whether the lease's time to first token counts in the model's statistics. It does not if the sender's
// requests are clearly slower or faster than those of other senders.
func (l *Lease) isTypical() bool { return !slices.Contains(l.backend.model.speed.start.atypical, l.by) }
