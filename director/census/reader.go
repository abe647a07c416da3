package census

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
)

const (
	// Every is the time between two readings of an agent: a quarter of that in which half of
	// what it tells is over.
	Every = 5 * time.Second
	// atOnce is how many agents are read at a time, so that one that hangs holds up
	// nobody, and a hundred are read in time.
	atOnce = 8
	// maxPages is how many pages are read of an agent at a time.
	maxPages = 8
	// patience bounds the reading of one agent.
	patience = 8 * time.Second
)

// Agent is one to read.
type Agent struct {
	Name   string
	Region regions.ID
}

// Options are what a reader needs. All are required.
type Options struct {
	// Agents are those that are alive.
	Agents func() []Agent
	// Dial opens a secure connection to an agent.
	Dial func(ctx context.Context, name string) (net.Conn, error)
	// Map is where addresses are by now.
	Map func() Corrected
	// Earth is where networks can be.
	Earth func() Earth
	Now   func() time.Time
	Log   *slog.Logger
}

// Reader reads agents' tables. Make it with [NewReader], then [Reader.Run] it once.
type Reader struct {
	opts   Options
	mu     sync.Mutex
	census *Census
	result atomic.Pointer[Result]
	every  time.Duration
}

// NewReader makes a reader that has read nothing.
func NewReader(o Options) *Reader {
	r := &Reader{opts: o, census: New(), every: Every}
	r.result.Store(&Result{})
	return r
}

// Result is what is known by now. Readers must not change it.
func (r *Reader) Result() *Result { return r.result.Load() }

// Recall goes on from what an earlier process knew. It is to be called before [Reader.Run].
func (r *Reader) Recall(m Memory) {
	known := r.census.Recall(m)
	r.result.Store(&known)
}

// Run reads all agents again and again, until ctx ends.
func (r *Reader) Run(ctx context.Context) error {
	tick := time.NewTicker(r.every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		agents := r.opts.Agents()
		var g errgroup.Group
		g.SetLimit(atOnce)
		names := make([]string, 0, len(agents))
		for _, a := range agents {
			names = append(names, a.Name)
			g.Go(func() error {
				if err := r.read(ctx, a); err != nil && ctx.Err() == nil {
					r.opts.Log.Debug("failed to read client statistics from agent", "agent", a.Name, "error", err)
				}
				return nil
			})
		}
		_ = g.Wait() // none fails
		r.mu.Lock()
		result := r.census.Survey(r.opts.Now(), names, r.opts.Map(), r.opts.Earth())
		r.mu.Unlock()
		r.result.Store(&result)
	}
}

// read reads what is new of one agent.
func (r *Reader) read(ctx context.Context, a Agent) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	way := &http.Transport{DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return r.opts.Dial(ctx, a.Name) }}
	defer way.CloseIdleConnections()
	for range maxPages {
		r.mu.Lock()
		cursor := r.census.Cursor(a.Name)
		r.mu.Unlock()
		page, err := clients.Read(ctx, &http.Client{Transport: way}, "https://agent", cursor)
		if err != nil {
			return err
		}
		r.mu.Lock()
		r.census.Take(r.opts.Now(), a.Name, a.Region, page)
		r.mu.Unlock()
		if !page.More {
			return nil
		}
	}
	return nil
}
