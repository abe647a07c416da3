package proxy

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// recallEvery is how often the caller is asked whether it wants a waiting request back.
const recallEvery = 250 * time.Millisecond

// recall ends a request's wait, here or in another region, when the caller has another model for it; see
// [meter.Account.Recall]. Its methods may be called on nil.
type recall struct {
	isWanted func() bool
	cancel   func() // ends the exchange's context

	mu    sync.Mutex
	timer *time.Timer // nil once stopped
	waits func() bool // reports whether the request is still waiting; nil if it is not
	done  bool
}

// roundTripOrRecall is like roundTrip, but fails with "no-pod" if the caller recalls the request.
func (x *exchange) roundTripOrRecall() (*http.Response, error) {
	if x.account.Recall == nil {
		return x.roundTrip()
	}
	c := &recall{isWanted: x.account.Recall}
	x.recall = c
	x.ctx, c.cancel = context.WithCancel(x.ctx) // otherwise ends with the client's request
	c.mu.Lock()
	c.timer = time.AfterFunc(recallEvery, c.poll)
	c.mu.Unlock()
	defer c.stop()
	res, err := x.roundTrip()
	if !c.watch(nil) {
		return res, err
	}
	if err == nil {
		_ = res.Body.Close()
		x.current.settle(core.EndClientGone)
	}
	return nil, refusedError(pool.NoPod, x.req.Model)
}

// awaitRecall lets the request be recalled while waits returns true, unless the client has part of a response.
func (x *exchange) awaitRecall(waits func() bool) {
	if x.recall != nil && !x.produced && !x.beat.sentHead() {
		x.recall.watch(waits)
	}
}

// watch replaces the test for a waiting request, and reports whether the request has been recalled.
func (c *recall) watch(waits func() bool) (recalled bool) {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waits = waits
	return c.done
}

func (c *recall) poll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.timer == nil:
	case c.waits != nil && c.waits() && c.isWanted():
		c.done = true
		c.cancel()
	default:
		c.timer.Reset(recallEvery)
	}
}

func (c *recall) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer.Stop()
	c.timer = nil
}
