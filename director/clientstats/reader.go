package clientstats

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/internal/polling"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

const (
	// Every is the polling interval, a quarter of the half-life of the agents' counts.
	Every = 5 * time.Second
	// maxConcurrentReads lets a hundred agents be polled in time even if one hangs.
	maxConcurrentReads = 8
	// maxPages limits the pages read per agent and poll.
	maxPages = 8
	// readTimeout bounds one poll of an agent.
	readTimeout = 8 * time.Second
)

// Agent identifies an agent to poll.
type Agent struct {
	Name   string
	Region core.RegionID
}

// Options configures a [Reader]. All fields are required.
type Options struct {
	// Agents returns the live agents.
	Agents func() []Agent
	// Dial opens a secure connection to an agent.
	Dial func(ctx context.Context, name string) (net.Conn, error)
	// Map returns the current GeoIP map.
	Map func() Corrected
	// Earth returns the current latency model.
	Earth func() Earth
	Now   func() time.Time
	Log   *slog.Logger
}

// Reader polls the agents' client tables. Create it with [NewReader] and call [Reader.Run] once.
type Reader struct {
	opts      Options
	mu        sync.Mutex
	collector *Collector
	result    atomic.Pointer[Result]
	every     time.Duration
	conns     *polling.Connections
}

// NewReader returns a Reader with an empty result.
func NewReader(o Options) *Reader {
	r := &Reader{opts: o, collector: New(), every: Every, conns: polling.New(o.Dial)}
	r.result.Store(&Result{})
	return r
}

// Result returns the latest statistics. Callers must not modify them.
func (r *Reader) Result() *Result { return r.result.Load() }

// Recall restores persisted state. Call it before [Reader.Run].
func (r *Reader) Recall(m Memory) {
	known := r.collector.Recall(m)
	r.result.Store(&known)
}

// Run polls all agents until ctx is canceled.
func (r *Reader) Run(ctx context.Context) error {
	tick := wakeup.NewTicker(r.every)
	defer tick.Stop()
	defer r.conns.Keep()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		agents := r.opts.Agents()
		var g errgroup.Group
		g.SetLimit(maxConcurrentReads)
		names := make([]string, 0, len(agents))
		for _, a := range agents {
			names = append(names, a.Name)
			g.Go(func() error {
				if err := r.read(ctx, a); err != nil && ctx.Err() == nil {
					r.conns.Close(a.Name)
					r.opts.Log.Debug("failed to read client statistics from agent", "agent", a.Name, "error", err)
				}
				return nil
			})
		}
		_ = g.Wait() // always nil
		r.conns.Keep(names...)
		r.mu.Lock()
		result := r.collector.Survey(r.opts.Now(), names, r.opts.Map(), r.opts.Earth())
		r.mu.Unlock()
		r.result.Store(&result)
	}
}

// read fetches an agent's changes since the last poll.
func (r *Reader) read(ctx context.Context, a Agent) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	transport := r.conns.To(a.Name)
	for range maxPages {
		r.mu.Lock()
		cursor := r.collector.Cursor(a.Name)
		r.mu.Unlock()
		page, err := clients.Read(ctx, &http.Client{Transport: transport}, "https://agent", cursor)
		if err != nil {
			return err
		}
		r.mu.Lock()
		r.collector.Take(r.opts.Now(), a.Name, a.Region, page)
		r.mu.Unlock()
		if !page.More {
			return nil
		}
	}
	return nil
}
