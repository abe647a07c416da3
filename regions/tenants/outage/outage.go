// Package outage decides whether a response was lost because its agent was frozen or cut off from the network. A client's
// proxy then has the request served elsewhere, and this agent must not bill it too.
//
// The client's word is not taken for that. The agent needs two observations of its own: that it heard no director, which
// a client cannot bring about, and that the client's connection failed.
//
// [Unacknowledged] shows the other side of an outage: that a region which sent requests here has been cut off.
// A [Link] shows the same of a region to which requests were sent.
package outage

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// minSilence is the shortest outage. Each director sends once a second, and a client's proxy waits about this long.
	minSilence = 2500 * time.Millisecond
	// onset is for how long after the last message a request may begin and still count. By then a client's proxy has
	// left. It bounds what a client can gain while the directors themselves are down.
	onset = 5 * time.Second
	// backlog is how long an agent that was frozen takes to read the requests that arrived meanwhile.
	backlog = time.Second
	// tickEvery is how often the agent looks at its clock, to notice that it has been frozen.
	tickEvery = 500 * time.Millisecond
	// checkEvery is how often a connection is checked after a response, for up to maxChecks times.
	checkEvery, maxChecks = 250 * time.Millisecond, 12
)

// State is what the kernel knows about a client's connection.
type State uint8

// The states of a connection.
const (
	Alive  State = iota // the client has acknowledged the response, or nothing is known
	Silent              // it has acknowledged nothing since
	Closed
)

// Watch records when an agent hears from directors. It is safe for concurrent use.
type Watch struct {
	// State returns the state of a connection on which a response of the given age has ended. The default asks the kernel.
	State func(c net.Conn, age time.Duration) State
	now   func() time.Time

	mu       sync.Mutex
	heard    time.Time
	from, to time.Time // of the latest outage that has ended
	ticked   time.Time
	thawed   time.Time // the end of the latest freeze
}

// NewWatch returns a Watch that has heard nothing, and reports no outage until it has.
func NewWatch(now func() time.Time) *Watch { return &Watch{State: stateOf, now: now} }

// Heard records a message from a director.
func (w *Watch) Heard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	if !w.heard.IsZero() && now.Sub(w.heard) >= minSilence {
		w.from, w.to = w.heard, now
	}
	w.heard = now
}

// Run calls [Watch.Tick] until ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	for w.Tick(); wakeup.Rest(ctx, tickEvery); {
		w.Tick()
	}
	return nil
}

// Tick records that the process is running.
func (w *Watch) Tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	if !w.ticked.IsZero() && now.Sub(w.ticked) >= minSilence {
		w.thawed = now
	}
	w.ticked = now
}

// hit reports whether a request that ran from begun until ended has met an outage that was evident by then. If the
// client may have the response, it takes more than the silence of the directors, which may just be down: an outage that
// has ended since the request began, or a freeze of this process.
func (w *Watch) hit(begun, ended time.Time, mayHaveArrived bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	atOnset := func(from time.Time) bool { return ended.Sub(from) >= minSilence && begun.Sub(from) < onset }
	switch {
	case atOnset(w.from) && begun.Before(w.to):
		return true
	case mayHaveArrived && !w.thawed.After(begun.Add(-backlog)):
		return false
	default:
		return atOnset(w.heard) || begun.Sub(w.to).Abs() < backlog
	}
}

// Lost reports whether an outage has kept the client from receiving a response that has just ended on c. It takes a
// quarter of a second, or three seconds if the client or the directors are silent. If ctx ends first, it decides at once. written
// means that the whole response was written.
func (w *Watch) Lost(ctx context.Context, c net.Conn, begun time.Time, written bool) bool {
	ended := w.now()
	// The gateway itself closes a connection that it has retired, so a close after silence is no sign of the client.
	wasSilent := false
	for checks := 1; checks <= maxChecks; checks++ {
		stopping := !wakeup.Sleep(ctx, checkEvery)
		switch state := w.State(c, w.now().Sub(ended)); {
		case state == Alive:
			return false
		case state == Closed && !wasSilent, stopping: // possibly after the client had it all
			lost := w.hit(begun, ended, written)
			// After a repair, the client's reset arrives before the director's message that shows the end of the outage.
			awaitsDirector := !lost && w.hit(begun, ended, false)
			if !awaitsDirector || stopping || checks == maxChecks {
				return lost
			}
		default:
			wasSilent = true
		}
	}
	return w.hit(begun, w.now(), false)
}
