package attrition

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"
)

// load is what the clients ask for: streams, and short requests beside them.
type load struct {
	streams, beside *clients
}

func newLoad(o Options, gateway netip.AddrPort) (load, error) {
	l := load{
		streams: &clients{name: "client", n: o.Streams, tokens: o.Tokens, interToken: o.InterToken},
		beside: &clients{
			name: "short client", n: o.Beside, tokens: o.BesideTokens, interToken: o.InterToken,
			// Who asks at once again finds the pod that has just become free, and would be
			// on the pod that came back last at all times.
			pause: time.Duration(o.BesideTokens) * o.InterToken,
			ask:   newHTTPAsker(gateway, o.Beside, false),
		},
	}
	var err error
	switch o.Frontend {
	case "grpc":
		l.streams.ask, err = newCallAsker(gateway)
	case "stream", "unary":
		l.streams.ask = newHTTPAsker(gateway, o.Streams, o.Frontend == "stream")
	default:
		err = fmt.Errorf("unknown frontend %q: must be stream, unary or grpc", o.Frontend)
	}
	return l, err
}

func (l load) close() {
	l.streams.ask.close()
	l.beside.ask.close()
}

// run asks until done, and waits for what is open then.
func (l load) run(ctx context.Context, done <-chan struct{}) {
	var all sync.WaitGroup
	all.Go(func() { l.streams.run(ctx, done) })
	all.Go(func() { l.beside.run(ctx, done) })
	all.Wait()
}

// clients are a number of them that ask the same kind of request again and again.
type clients struct {
	name       string
	ask        asker
	n, tokens  int
	interToken time.Duration
	pause      time.Duration // of a client between two requests

	mu    sync.Mutex
	tally Tally // guarded by mu until run has returned
}

// run keeps n requests open until done, and waits for those that are open then.
func (c *clients) run(ctx context.Context, done <-chan struct{}) {
	var all sync.WaitGroup
	for i := range c.n {
		all.Go(func() {
			// They begin one by one, so that they are at every part of their lives.
			each := time.Duration(c.tokens) * c.interToken
			wait := each * time.Duration(i) / time.Duration(c.n)
			for n := 0; waited(wait, done); n++ {
				c.note(c.ask.ask(ctx, fmt.Sprintf("%s %d asks for the %dth time", c.name, i, n), c.tokens))
				wait = c.pause
			}
		})
	}
	all.Wait()
}

// waited waits, and reports that it is not done.
func waited(d time.Duration, done <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-done:
	}
	select {
	case <-done:
		return false
	default:
		return true
	}
}

// note counts the end of a request.
func (c *clients) note(a answer, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.tally
	t.Ended++
	if a.resumed {
		t.Resumed++
	}
	t.Slowest = max(t.Slowest, a.pause)
	var of *int
	switch {
	case a.typed:
		of = &t.Typed
	case err != nil:
		of = &t.Errors
	case a.text != a.want:
		of = &t.Wrong
		err = fmt.Errorf("got %q, want %q", a.text, a.want)
	default:
		return
	}
	if *of++; *of <= 3 {
		t.First = append(t.First, fmt.Errorf("%s: %w", c.name, err))
	}
}
