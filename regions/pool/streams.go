package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// streams tracks this agent's streams on a backend.
type streams struct {
	prefill        int      // uncached prompt bytes of the starting streams
	starting       []*Lease // streams that await their first token, oldest first
	producing      int      // running streams that have had their first token
	lastStarted    uint64   // arrival.order of the newest stream that has had its first token
	endedUnstarted int      // requests that were claimed after the newest started stream, and have ended since

	readingSince time.Time // when the pod began to read the first prompt of its backlog
}

// stream is the part of a lease that only streams have.
type stream struct {
	uncached  int  // prompt bytes that the pod must read
	work      int  // prompt bytes that the pod must read for this and all earlier starting streams
	mostWork  int  // the same, if all of those prompts are on this stream's data-parallel rank
	sampled   bool // the wait for the first token was added to the model's speed
	producing bool // counted in streams.producing

	ttft core.Micros // 0 until the first token
}

// ownShare returns the part of ttft, the stream's time to first token, that the pod spent on the stream's own uncached
// prompt. The pod spent the rest on the prompts of earlier streams.
func (s *stream) ownShare(ttft core.Micros) core.Micros {
	if s.uncached == 0 {
		return ttft
	}
	return max(1, core.Micros(float64(ttft)*float64(s.uncached)/float64(s.work)))
}

// endPrefill records that l's stream is no longer starting, and removes its prompt from what the pod has yet to read. It
// reports whether the stream was starting until now.
func (s *streams) endPrefill(l *Lease) bool {
	i := slices.Index(s.starting, l)
	if i < 0 {
		return false
	}
	s.starting = slices.Delete(s.starting, i, i+1)
	s.prefill -= l.stream.uncached
	l.rank.endPrefill(l.stream.uncached)
	return true
}

// start counts l's stream as producing tokens, and reports whether it is the newest stream to have had a token.
func (s *streams) start(l *Lease) (isNewest bool) {
	l.stream.producing = true
	l.recordRead()
	l.endMedia()
	s.producing++
	if l.arrival.order < s.lastStarted {
		return false
	}
	s.endedUnstarted = 0
	s.lastStarted = l.arrival.order
	return true
}

// started estimates how many of the requests r the pod has started. Engines start requests in order, so every request that
// was sent up to the newest stream with a token has started.
func (s *streams) started(r *requests) int {
	later := int(r.claimed-s.lastStarted) - s.endedUnstarted
	return max(s.producing, r.inFlight-max(later, len(s.starting)))
}

// wereOverdueAt reports whether several of the starting streams were already overdue at the time sent.
func (s *streams) wereOverdueAt(sent time.Time, usual *latency) bool {
	if len(s.starting) < capacity.MinOverdue {
		return false
	}
	ahead := s.starting[capacity.MinOverdue-1]
	due := usual.firstTokenDue(ahead.stream.uncached)
	return due > 0 && sent.Sub(ahead.arrival.at) > due
}

// awaitFirstToken records that the lease's stream is starting, and adds its uncached prompt bytes to what the pod has yet
// to read.
func (l *Lease) awaitFirstToken(now time.Time, uncached int) {
	b := l.backend
	l.stream.uncached = uncached
	l.stream.work = b.backlog(now) + uncached
	if l.stream.work == uncached {
		b.streams.readingSince = now
	}
	b.streams.prefill += uncached
	l.stream.mostWork = b.streams.prefill + b.peers.backlog(now)
	b.streams.starting = append(b.streams.starting, l)
}

// RecordFirstToken records that the first byte of a streamed response arrived, ttft after the claim. Without
// this call, the pool would notice a slow pod only at [Lease.Done], which is late for long streams.
// Call it at most once, before Done. prompt is the request's size in bytes, as in
// [core.Outcome].
func (l *Lease) RecordFirstToken(now time.Time, ttft time.Duration, prompt int) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	first := !l.state.began && !l.state.done && !l.slot.none && ttft > 0
	if first {
		l.startStream(now, ttft)
		l.recordStreamLatency(now, core.MicrosOf(ttft), prompt)
	}
	p.mu.Unlock()
	if first {
		p.notifyFree(b.model.name)
	}
}

// startStream adds a stream's time to first token to the model's mean. It also tells the estimator that the pod can
// run as many streams at once as it runs now.
func (l *Lease) startStream(now time.Time, ttft time.Duration) {
	b := l.backend
	m := l.backend.model
	o := &l.pool.options
	if !b.streams.endPrefill(l) {
		return
	}
	b.streams.readingSince = now
	l.pool.events.loadChanged()
	if b.streams.start(l) {
		b.stall.recordRead(l.arrival.at)
	}
	own := l.stream.ownShare(core.MicrosOf(ttft))
	if due := m.latency.firstTokenDue(l.stream.uncached); due > 0 && ttft > due {
		// The token was overdue, so cap the sample at twice the mean. Time spent queueing then
		// barely raises the mean, while a lasting slowdown still raises it gradually.
		own = min(own, 2*m.latency.promptTTFT.Value())
	} else if b.streams.wereOverdueAt(l.arrival.at, &m.latency) {
		b.size.gauges.OverduePassed(now)
	}
	if o.Infer {
		b.size.estimator.Started(min(l.arrival.inFlight+1, b.running(now)))
		b.updateSlots(now, o)
	}
	if l.isTypical() {
		m.latency.addPrompt(now, own, l.stream.uncached, o.HalfLife)
	}
}

// endStream removes the lease's request, which has ended, from the state of its backend's streams. Call it for every request
// that took a slot.
func (l *Lease) endStream() {
	s := &l.backend.streams
	if l.arrival.order > s.lastStarted {
		s.endedUnstarted++
	}
	s.endPrefill(l)
	if l.stream.producing {
		s.producing--
		l.backend.size.gauges.StreamEnded(s.producing)
	}
}

// running estimates how many requests of all agents the pod is running, as opposed to queueing, from the first tokens of
// streams. If the pod has gauges, no estimate is needed, and running counts only this agent's streams that have had a token.
func (b *backend) running(now time.Time) int {
	if b.size.hasGauges(now) {
		return b.streams.producing
	}
	own := b.streams.started(&b.requests)
	return own + b.peers.running(now, own, b.requests.inFlight)
}

// backlog returns the prompt bytes, of the streams of all agents, that the pod must read before a new prompt. The ranks of a
// data-parallel server read at the same time, so there it is the mean of the ranks.
func (b *backend) backlog(now time.Time) int {
	return (b.streams.prefill + b.peers.backlog(now)) / b.pod.ranks.count()
}

// unread returns how much of its backlog the pod has yet to read. A prompt stays in the backlog until its first token, although
// the pod has read most of it by then. A pod that is late with that token is probably short of memory or stuck, so its lateness
// counts as unread too.
func (b *backend) unread(now time.Time) int {
	backlog := b.backlog(now)
	if backlog == 0 {
		return 0
	}
	read := b.model.latency.prefillRate() * now.Sub(b.streams.readingSince).Seconds()
	return int(min(float64(backlog), math.Abs(float64(backlog)-read)))
}

// streamLoad estimates the pod's running and waiting requests from the progress of its streams.
// Streams whose first token is overdue are taken to be waiting inside the pod.
func (b *backend) streamLoad(now time.Time) capacity.Load {
	return b.streamLoadOf(now, (*Lease).isTypical)
}

// streamLoadOf estimates the pod's running and waiting requests from the progress of its streams. A stream counts as waiting
// inside the pod if its first token is overdue and counts returns true for its lease.
func (b *backend) streamLoadOf(now time.Time, counts func(*Lease) bool) capacity.Load {
	m := b.model
	running := b.requests.inFlight + b.peers.inFlight(now) - len(b.streams.starting)
	load := capacity.Load{Running: running, Generating: b.streams.producing, Served: b.requests.served, Service: m.latency.serviceTime()}
	stalled := 0
	for _, l := range b.streams.starting {
		// Engines start requests in order, so one that a later request has overtaken is not queued.
		mayBeQueued := l.arrival.order > b.streams.lastStarted && counts(l)
		if due := m.latency.firstTokenDue(l.stream.uncached); due > 0 && now.Sub(l.arrival.at) > due && mayBeQueued {
			load.Waiting++
			if now.Sub(l.arrival.at) > m.latency.firstTokenDue(l.stream.mostWork) {
				stalled++
			}
		}
	}
	load.Stalled = stalled >= capacity.MinOverdue
	return load
}
