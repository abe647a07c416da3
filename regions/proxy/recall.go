package proxy

import (
	"context"
	"net/http"
	"slices"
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

	index int // in recalls.all, whose lock guards it

	mu    sync.Mutex
	waits func() bool // reports whether the request is still waiting; nil if it is not
	done  bool
}

// recalls polls all requests that can be recalled. They share a timer, because firing one costs more than the poll.
type recalls struct {
	mu        sync.Mutex
	all       []*recall
	isPolling bool

	polled []*recall // belongs to poll
}

func (r *recalls) add(c *recall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.index, r.all = len(r.all), append(r.all, c)
	if !r.isPolling {
		r.isPolling = true
		time.AfterFunc(recallEvery, r.poll)
	}
}

// remove ends the polls of c, and waits for one that is running.
func (r *recalls) remove(c *recall) {
	c.watch(nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.all) - 1
	r.all[c.index], r.all[last].index = r.all[last], c.index
	r.all = slices.Delete(r.all, last, last+1)
}

// poll polls each request, and repeats while there are any.
func (r *recalls) poll() {
	r.mu.Lock()
	r.polled = append(r.polled[:0], r.all...)
	r.mu.Unlock()
	for _, c := range r.polled {
		c.poll()
	}
	clear(r.polled)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isPolling = len(r.all) > 0; r.isPolling {
		time.AfterFunc(recallEvery, r.poll)
	}
}

// roundTripOrRecall is like roundTrip, but fails with "no-pod" if the caller recalls the request.
func (x *exchange) roundTripOrRecall() (*http.Response, error) {
	if x.account.Recall == nil {
		return x.roundTrip()
	}
	c := &recall{isWanted: x.account.Recall}
	x.recall = c
	x.ctx, c.cancel = context.WithCancel(x.ctx) // otherwise ends with the client's request
	x.proxy.recalls.add(c)
	defer x.proxy.recalls.remove(c)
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
	if !c.done && c.waits != nil && c.waits() && c.isWanted() {
		c.done = true
		c.cancel()
	}
}
