package loadtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

const (
	// requestTimeout is longer than a gateway lets a request of low priority wait.
	requestTimeout = 15 * time.Minute
	// pauseAfterFailure keeps failing clients from flooding a gateway until the test stops.
	pauseAfterFailure = time.Second
)

// chatFields lists the optional fields of a chat, from the most to the fewest. Some engines fail requests that have them.
var chatFields = []map[string]any{
	{"stream_options": map[string]bool{"include_usage": true}, "ignore_eos": true},
	{"stream_options": map[string]bool{"include_usage": true}},
	nil,
}

// crowd is the clients of all regions.
type crowd struct {
	plan       *Plan
	token      string
	requesters []requester.Requester // by lane, like the next two
	talks      []*conversations
	started    []int

	nonce                    atomic.Uint64
	fillsCaches, usesReserve atomic.Bool
	fields                   atomic.Int32 // the index in chatFields
	running                  sync.WaitGroup

	mu    sync.Mutex
	tally tally
}

func newCrowd(p *Plan, e *Environment) *crowd {
	const noncesPerTest = 1e9 // few digits make few tokens
	c := &crowd{plan: p, started: make([]int, len(p.gateways))}
	c.nonce.Store(rand.Uint64N(noncesPerTest)) //nolint:gosec // it only keeps prompts from being cached
	for _, g := range p.gateways {
		c.requesters = append(c.requesters, requester.NewHTTP(g.url, g.transport(e.TLS), requester.ChatStream))
		c.talks = append(c.talks, newConversations(rand.Uint64N(noncesPerTest))) //nolint:gosec // likewise
	}
	return c
}

// close waits for the clients, whose context must have ended.
func (c *crowd) close() {
	c.running.Wait()
	for _, r := range c.requesters {
		r.Close()
	}
}

// follow makes the clients do what the course has decided. New clients start evenly over a period.
func (c *crowd) follow(ctx context.Context, decided *course, period time.Duration) {
	c.fillsCaches.Store(decided.stage == fillingCaches)
	c.usesReserve.Store(decided.usesReserve)
	for i, l := range decided.lanes {
		c.talks[i].setLimit(l.conversations)
		missing := max(0, l.clients-c.started[i])
		for n := range missing {
			c.running.Go(func() { c.runClient(ctx, i, period*time.Duration(n)/time.Duration(missing)) })
		}
		c.started[i] += missing
	}
}

func (c *crowd) runClient(ctx context.Context, lane int, pause time.Duration) {
	for wakeup.Sleep(ctx, pause) {
		began := time.Now()
		err := c.send(ctx, lane, nil)
		if ctx.Err() != nil {
			return
		}
		c.count(time.Since(began), err)
		pause = 0
		if err != nil {
			pause = pauseAfterFailure
		}
	}
}

// send makes one request. onEvent may be nil.
func (c *crowd) send(ctx context.Context, lane int, onEvent func()) error {
	var q requester.Request
	if c.fillsCaches.Load() {
		q = c.talks[lane].next(c.plan.Model)
	} else {
		q = c.plan.Requests.next(c.plan.Model, c.nonce.Add(1))
	}
	q.OnText = onEvent
	q.Header = map[string]string{"Content-Type": "application/json", "Rhumb-Priority": "low"}
	if c.usesReserve.Load() {
		q.Header["Rhumb-Reserve"] = "use"
	}
	if c.token != "" {
		q.Header["Authorization"] = "Bearer " + c.token
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return c.generate(ctx, c.requesters[lane], q)
}

// generate sends a request, and repeats it with fewer optional fields if it fails. Fields that had to go stay out of later requests.
func (c *crowd) generate(ctx context.Context, to requester.Requester, q requester.Request) error {
	first := c.fields.Load()
	for i := first; ; i++ {
		q.Fields = chatFields[i]
		response, err := to.Generate(ctx, q)
		if err == nil {
			c.fields.CompareAndSwap(first, i)
			c.countOutput(q.Tokens, response.Tokens, int(i-first))
			return nil
		}
		if q.Body != nil || q.Fields == nil || !mayBlameFields(err) {
			return err
		}
	}
}

// mayBlameFields reports whether an engine has refused or failed a request, as opposed to a gateway or the network.
func mayBlameFields(err error) bool {
	if refusal, isRefusal := errors.AsType[*requester.StatusError](err); isRefusal {
		return slices.Contains([]int{http.StatusBadRequest, http.StatusUnprocessableEntity, http.StatusInternalServerError}, refusal.Code)
	}
	return errors.Is(err, requester.ErrInStream)
}

func (c *crowd) countOutput(asked, got, repeats int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tally.askedTokens += asked
	c.tally.gotTokens += min(got, asked)
	c.tally.repeated += repeats
}

func (c *crowd) count(took time.Duration, err error) {
	const smoothing = 8
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.tally.failed++
		c.tally.lastError = err
		return
	}
	c.tally.served++
	c.tally.took += (took - c.tally.took) / time.Duration(min(c.tally.served, smoothing))
}

func (c *crowd) counts() tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tally
}

func (c *crowd) size() (clients int) {
	for _, n := range c.started {
		clients += n
	}
	return clients
}
