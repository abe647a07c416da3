// Package heartbeat computes the heartbeat schedule for statuses. It performs no I/O.
package heartbeat

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Every is the interval between heartbeats, the regular sends of an agent's status. A director
	// considers an agent silent after four missed heartbeats. At 10% packet loss, four in a row are
	// lost once in 10,000 heartbeats, and the only consequence is that the director probes the region.
	Every = core.StatusEvery
	// DigestEvery is the mean interval between digests while the status is unchanged. A digest is a
	// short summary of a status that members relay to each other, so that they notice when they have
	// missed the status itself.
	DigestEvery = 10 * time.Second
	// SyncEvery is the interval between exchanges of full state (push/pull) with a random member.
	SyncEvery = 20 * time.Second
	// minGap is the minimum interval between sends of a rapidly changing status.
	minGap = 50 * time.Millisecond
	// leeway is how much earlier or later than scheduled a heartbeat may be sent, so that it goes out
	// right after the agent updates its status. If heartbeats ran on an independent timer, a status
	// would be 250 ms old on average when sent, and 500 ms at worst. The value is well above the jitter
	// of the agent's ticker, but only half of the deviation from the schedule that directors tolerate.
	leeway = 50 * time.Millisecond
)

// SyncGrace is how long after receiving its first status a new member can expect to have heard from
// every live agent. It allows one second for the agents to learn that the member has joined, two
// heartbeats in case one is lost, and 200 ms of latency.
const SyncGrace = time.Second + 2*Every + 200*time.Millisecond

// burst lists the delays after a status change at which the status is sent.
// Three sends deliver 99.9% of changes at 10% packet loss.
var burst = [...]time.Duration{0, 100 * time.Millisecond, 300 * time.Millisecond}

// Beats is a heartbeat schedule with a burst of sends after each change. A heartbeat is sent
// when the status is updated, or shortly after an update was expected.
type Beats struct {
	last          time.Time   // time of the last send
	lastHeartbeat time.Time   // when the last heartbeat was due
	due           []time.Time // pending send times, ascending
}

// Changed starts a burst, replacing any burst in progress.
func (b *Beats) Changed(now time.Time) {
	b.due = b.due[:0]
	for _, after := range burst {
		b.due = append(b.due, now.Add(after))
	}
	b.due[0] = b.earliestSend(now)
}

// Renewed records a status update and reports whether it triggers the next heartbeat.
func (b *Beats) Renewed(now time.Time) bool {
	if now.Sub(b.lastHeartbeat) < Every-leeway {
		return false
	}
	b.lastHeartbeat = now
	if at := b.earliestSend(now); len(b.due) == 0 || at.Before(b.due[0]) {
		b.due = slices.Insert(b.due, 0, at)
	}
	return true
}

// earliestSend returns the earliest send time that respects minGap.
func (b *Beats) earliestSend(now time.Time) time.Time {
	if first := b.last.Add(minGap); now.Before(first) {
		return first
	}
	return now
}

// Sent records a send and clears all pending sends that were due by now.
func (b *Beats) Sent(now time.Time) {
	if !b.deadline().After(now) {
		b.lastHeartbeat = now
	}
	b.last = now
	for len(b.due) > 0 && !b.due[0].After(now) {
		b.due = b.due[1:]
	}
}

// deadline returns the time at which a heartbeat is sent even without an update.
func (b *Beats) deadline() time.Time { return b.lastHeartbeat.Add(Every + leeway) }

// Next returns the time of the next send.
func (b *Beats) Next() time.Time {
	if late := b.deadline(); len(b.due) == 0 || late.Before(b.due[0]) {
		return late
	}
	return b.due[0]
}
