// Package outage decides whether a response was lost because its agent was frozen or cut off from the network. A client's
// proxy then has the request served elsewhere, and this agent must not bill it too.
//
// The client's word is not taken for that. The agent needs two observations of its own: that it heard no director, which
// a client cannot bring about, and that the client's connection failed.
package outage

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/wakeup"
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
}

// NewWatch returns a Watch that has heard nothing, and reports no outage until it has.
func NewWatch(now func() time.Time) *Watch { return &Watch{State: stateOf, now: now} }

// Heard records a message from a director.
func (w *Watch) Heard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	w.endOutage(now)
	w.heard = now
}

// Run ends an outage when the process continues after a freeze, even if the directors are down. It returns when ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	for last := w.now(); wakeup.Sleep(ctx, tickEvery); {
		now := w.now()
		if now.Sub(last) >= minSilence {
			w.mu.Lock()
			w.endOutage(now)
			w.mu.Unlock()
		}
		last = now
	}
	return nil
}

func (w *Watch) endOutage(now time.Time) {
	if !w.heard.IsZero() && now.Sub(w.heard) >= minSilence {
		w.from, w.to = w.heard, now
	}
}

// hit reports whether a request that ran from begun until ended has met an outage that was evident by then. One that
// has not ended counts only if ongoing is set.
func (w *Watch) hit(begun, ended time.Time, ongoing bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	atOnset := func(from time.Time) bool { return ended.Sub(from) >= minSilence && begun.Sub(from) < onset }
	metOngoing := ongoing && atOnset(w.heard)
	metEnded := atOnset(w.from) && begun.Before(w.to)
	readAfterFreeze := begun.Sub(w.to).Abs() < backlog
	return metOngoing || metEnded || readAfterFreeze
}

// Lost reports whether an outage has kept the client from receiving a response that has just ended on c. It takes a
// quarter of a second, or three seconds if the client is silent. It reports false if ctx ends first. written
// means that the whole response was written.
func (w *Watch) Lost(ctx context.Context, c net.Conn, begun time.Time, written bool) bool {
	ended := w.now()
	for range maxChecks {
		if !wakeup.Sleep(ctx, checkEvery) {
			return false
		}
		switch w.State(c, w.now().Sub(ended)) {
		case Alive:
			return false
		case Closed:
			// A client may close its connection once it has the whole response. That news cannot reach an agent that is
			// still cut off, so it is then the directors that are down.
			return w.hit(begun, ended, !written)
		case Silent:
		}
	}
	return w.hit(begun, w.now(), true)
}
