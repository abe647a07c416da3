package probeclient

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
)

// target holds the connection to one address of an endpoint.
type target struct {
	sessions sessions

	mu      sync.Mutex
	idle    *conn         // nil while it is in use, and after a failure
	latest  *request      // the request that began last, or nil if one has failed since
	failing bool          // the request that ended last has failed
	setup   time.Duration // how long a request on a new connection usually takes
	used    time.Time
	closed  bool
}

// request is one use of a target.
type request struct {
	began time.Time
	conn  *conn
	done  chan struct{} // closed when the request has ended
	ok    bool          // its status was 200; valid once done is closed
}

// awaitTurn waits for the request in progress, unless that is late or the address is failing. To a distant region, each
// new connection would otherwise cause several more. It reports whether that request got status 200 during the wait.
func (t *target) awaitTurn(ctx context.Context) bool {
	t.mu.Lock()
	r, expected := t.latest, t.setup+t.setup/4
	t.mu.Unlock()
	if r == nil {
		return false
	}
	late := time.NewTimer(expected - time.Since(r.began))
	defer late.Stop()
	select {
	case <-r.done:
		return r.ok
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// begin starts a request, which gets the held connection if that may still be used.
func (t *target) begin() *request {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.used = time.Now()
	if t.idle != nil && controller.NeedsConnection(t.idle.dialed, t.used) {
		t.holdLocked(nil)
	}
	r := &request{began: t.used, conn: t.idle, done: make(chan struct{})}
	t.idle = nil
	if !t.failing {
		t.latest = r
	}
	return r
}

// end holds the request's connection for the next one, or closes it. After a failure no connection is held, so only
// a new one can show that the address works.
func (t *target) end(r *request, result addresses.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer close(r.done)
	r.ok = result.Status == http.StatusOK
	t.failing = result.Err != nil || result.Status >= http.StatusInternalServerError
	if t.latest == r || t.failing {
		t.latest = nil
	}
	if t.failing {
		t.holdLocked(nil)
	}
	c := r.conn
	if c == nil {
		return
	}
	if !t.failing && c.requests == 1 {
		t.observeSetupLocked(time.Since(c.dialed))
	}
	hasNewer := t.idle != nil && t.idle.dialed.After(c.dialed)
	if t.failing || t.closed || hasNewer || !c.reusable {
		c.close()
		return
	}
	t.holdLocked(c)
}

// observeSetupLocked lets the estimate at most double, so that one lost packet does not make requests wait.
func (t *target) observeSetupLocked(took time.Duration) {
	if t.setup > 0 {
		took = min(took, 2*t.setup)
	}
	t.setup = took
}

// holdLocked replaces the held connection. c may be nil.
func (t *target) holdLocked(c *conn) {
	if t.idle != nil {
		t.idle.close()
	}
	t.idle = c
}

// closeIfUnused stops holding connections if no request has begun for the given time, and reports whether it did.
func (t *target) closeIfUnused(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed = time.Since(t.used) >= d; t.closed {
		t.holdLocked(nil)
	}
	return t.closed
}
