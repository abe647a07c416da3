package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// awaitFirstToken records that the lease's stream is starting, and adds its uncached prompt bytes to what the pod has yet
// to read.
func (l *Lease) awaitFirstToken(now time.Time, uncached int) {
	b := l.backend
	l.uncached = uncached
	l.work = b.backlog(now) + uncached
	b.prefill += uncached
	l.mostWork = b.prefill + b.backlogOfPeers(now)
	b.starting = append(b.starting, l)
}

// Began records that the first byte of a streamed response arrived, ttft after the claim. Without
// this call, the pool would notice a slow pod only at [Lease.Done], which is late for long streams.
// Call it at most once, before Done. prompt is the request's size in bytes, as in
// [regions.Outcome].
func (l *Lease) Began(now time.Time, ttft time.Duration, prompt int) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	first := !l.began && !l.done && !l.slotless && ttft > 0
	if first {
		l.recordFirstToken(now, ttft)
		l.begin(now, regions.MicrosOf(ttft), prompt)
	}
	p.mu.Unlock()
	if first {
		p.notifyFree(b.model.name)
	}
}

// recordFirstToken adds a stream's time to first token to the model's mean. It also tells the estimator that the pod can
// run as many streams at once as it runs now.
func (l *Lease) recordFirstToken(now time.Time, ttft time.Duration) {
	b := l.backend
	m := l.backend.model
	o := &l.pool.options
	if !l.endPrefill() {
		return
	}
	l.pool.notifyLoaded()
	l.streaming = true
	b.streaming++
	if l.order >= b.lastStarted {
		b.endedUnstarted = 0
		b.lastStarted = l.order
		b.stall.readUpTo = l.claimedAt
	}
	own := l.ownShare(regions.MicrosOf(ttft))
	if due := m.firstTokenDue(l.uncached); due > 0 && ttft > due {
		// The token was overdue, so cap the sample at twice the mean. Time spent queueing then
		// barely raises the mean, while a lasting slowdown still raises it gradually.
		own = min(own, 2*m.promptTTFT.Value())
	} else {
		l.recordTimelyStart(now)
	}
	if o.Infer {
		b.estimator.Started(min(l.inFlight+1, b.running(now)))
		b.updateSlots(now, o)
	}
	if l.typical() {
		m.promptTTFT.Add(now, own, o.HalfLife)
		m.promptBytes.Add(now, int64(l.uncached), o.HalfLife)
	}
}

// recordTimelyStart is called for a stream whose first token came in time. It records the time if streams that were already
// overdue when this one was sent are still waiting. A queue would not have let this stream pass them, so those streams are
// late for reasons of their own.
func (l *Lease) recordTimelyStart(now time.Time) {
	b := l.backend
	if len(b.starting) < minOverdue {
		return
	}
	ahead := b.starting[minOverdue-1]
	if due := b.model.firstTokenDue(ahead.uncached); due > 0 && l.claimedAt.Sub(ahead.claimedAt) > due {
		b.overduePassed = now
	}
}

// endPrefill records that the lease's stream is no longer starting, and removes its prompt from what the pod has yet to
// read. It reports whether the stream was starting until now.
func (l *Lease) endPrefill() bool {
	b := l.backend
	i := slices.Index(b.starting, l)
	if i < 0 {
		return false
	}
	b.starting = slices.Delete(b.starting, i, i+1)
	b.prefill -= l.uncached
	if l.rank != nil {
		l.rank.prefill -= l.uncached
	}
	return true
}

// ownShare returns the part of ttft, the stream's time to first token, that the pod spent on the stream's own uncached
// prompt. The pod spent the rest on the prompts of earlier streams.
func (l *Lease) ownShare(ttft regions.Micros) regions.Micros {
	if l.uncached == 0 {
		return ttft
	}
	return max(1, regions.Micros(float64(ttft)*float64(l.uncached)/float64(l.work)))
}

// running estimates how many requests of all agents the pod is running, as opposed to queueing, from the first tokens of
// streams. Engines start requests in order, so every request that was sent up to the newest stream with a token has
// started. The peers' requests are assumed to fare like this agent's. If the pod has gauges, no estimate is needed, and
// running counts only this agent's streams that have had a token.
func (b *backend) running(now time.Time) int {
	if now.Sub(b.gauged) < gaugesFor {
		return b.streaming
	}
	later := int(b.claimed-b.lastStarted) - b.endedUnstarted
	own := max(b.streaming, b.inFlight-max(later, len(b.starting)))
	sum := own
	for i := range b.peerLoads {
		f := &b.peerLoads[i]
		sum += f.weigh(now, min(f.inFlight-f.starting, f.inFlight*own/max(1, b.inFlight)))
	}
	return sum
}

// backlog returns the prompt bytes, of the streams of all agents, that the pod must read before a new prompt. The ranks of a
// data-parallel server read at the same time, so there it is the mean of the ranks.
func (b *backend) backlog(now time.Time) int {
	return (b.prefill + b.backlogOfPeers(now)) / b.pod.ranks.count()
}

// streamLoad estimates the pod's running and waiting requests from the progress of its streams.
// Streams whose first token is overdue are taken to be waiting inside the pod.
func (b *backend) streamLoad(now time.Time) capacity.Load {
	return b.streamLoadOf(now, (*Lease).typical)
}

// streamLoadOf estimates the pod's running and waiting requests from the progress of its streams. A stream counts as waiting
// inside the pod if its first token is overdue and counts returns true for its lease.
func (b *backend) streamLoadOf(now time.Time, counts func(*Lease) bool) capacity.Load {
	m := b.model
	load := capacity.Load{Running: b.inFlight + b.reportedByPeers(now) - len(b.starting), Service: m.residence.Value().Duration()}
	stalled := 0
	for _, l := range b.starting {
		// Engines start requests in order, so one that a later request has overtaken is not queued.
		mayBeQueued := l.order > b.lastStarted && counts(l)
		if due := m.firstTokenDue(l.uncached); due > 0 && now.Sub(l.claimedAt) > due && mayBeQueued {
			load.Waiting++
			if now.Sub(l.claimedAt) > m.firstTokenDue(l.mostWork) {
				stalled++
			}
		}
	}
	load.Stalled = stalled >= minOverdue
	return load
}

// isBacklog reports whether so many of the streams are overdue that a queue in the pod is a likelier cause than a separate
// reason for each stream.
func isBacklog(streams capacity.Load) bool {
	return streams.Waiting >= max(minOverdue, streams.Running/8)
}
