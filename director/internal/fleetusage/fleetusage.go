// Package fleetusage collects the agents' usage totals at a director, and queries their pods and recent requests
// on demand.
//
// The director keeps a copy of each ledger that it has read, so a report still includes agents that
// have since stopped, or restarted without a usage file. The copies are in memory only.
package fleetusage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/rhumb-lb/rhumb/internal/wakeup"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

const (
	// pollInterval is how often agents are read when no report is requested. It bounds the usage that
	// is missing from reports after an agent is lost.
	pollInterval = 30 * time.Second
	// freshFor is how long the result of a poll is reused, so that frequent reports do not load the agents.
	freshFor = time.Second
	// reportWait is how long a report waits for a poll.
	reportWait = 3 * time.Second
	// An agent has responseTimeout to begin its first response, so that one that hangs does not delay a
	// report, and readTimeout to send all pages.
	responseTimeout = 2500 * time.Millisecond
	readTimeout     = 10 * time.Second
	// maxPage bounds the bytes of a page, and maxPages the pages read from an agent in one poll. A full
	// ledger has 10 pages of about 4 MB.
	maxPage  = 32 << 20
	maxPages = 20
	// maxLedgers bounds the copies. Each restart of an agent without a usage file adds one.
	maxLedgers = 10_000
	// maxParallel is the number of agents that are read at the same time.
	maxParallel = 32
)

// Agent is an agent that is, or recently was, a member of the fleet.
type Agent struct {
	Name   string
	Region regions.ID
	Lost   bool // it has stopped responding without leaving the fleet
}

// Options configures a [Collector].
type Options struct {
	Agents func() []Agent
	// Regions returns the regions that the director knows of, and whether it has had time to hear from all. After a
	// restart, it may know a region long before that region's agents.
	Regions func() (known []regions.ID, synced bool)
	// Dial opens an authenticated connection to an agent.
	Dial func(ctx context.Context, agent string) (net.Conn, error)
	Now  func() time.Time
}

// Collector reads the agents' ledgers and reports their sums. It is safe for concurrent use.
type Collector struct {
	opts Options
	wake chan struct{} // asks Run for a poll; capacity 1

	queries singleflight.Group // by URL

	mu      sync.Mutex
	ledgers map[ledgerID]*usage.Ledger
	agents  map[string]progress // by name
	heard   map[regions.ID]bool // the regions of which an agent has been read
	polled  time.Time           // when the latest complete poll began
	done    chan struct{}       // closed when the poll that begins next has ended
}

// ledgerID includes the region, so that an agent cannot replace the totals of another region.
type ledgerID struct {
	region regions.ID
	id     string
	// renamed marks the rows from before the agent had this region's name, which would otherwise replace later ones.
	renamed bool
}

// progress says how far an agent's ledger has been read.
type progress struct {
	run     string
	version uint64
	read    time.Time // when the copy was last complete; zero if never
	err     error     // why the latest poll failed, or nil
}

// New returns a collector. It reads nothing until [Collector.Run].
func New(o Options) *Collector {
	return &Collector{
		opts: o, wake: make(chan struct{}, 1), done: make(chan struct{}),
		ledgers: map[ledgerID]*usage.Ledger{}, agents: map[string]progress{}, heard: map[regions.ID]bool{},
	}
}

// Run polls the agents until ctx is canceled.
func (c *Collector) Run(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-c.wake:
		}
		c.poll(ctx)
	}
}

// Report returns the fleet's usage. It first has the agents read, unless that has just been done, and
// adds a warning for each agent whose latest totals it lacks.
func (c *Collector) Report(ctx context.Context, q usage.Query) usage.Report {
	recent := c.opts.Now().Add(-freshFor)
	c.mu.Lock()
	stale, done := !c.polled.After(recent), c.done
	c.mu.Unlock()
	if stale {
		wakeup.Notify(c.wake)
		wait, cancel := context.WithTimeout(ctx, reportWait)
		defer cancel()
		select {
		case <-done:
		case <-wait.Done():
		}
	}
	agents := c.opts.Agents()
	known, synced := c.opts.Regions()
	c.mu.Lock()
	ledgers := slices.Collect(maps.Values(c.ledgers))
	var warnings []string
	for _, a := range agents {
		if p := c.agents[a.Name]; p.err != nil || p.read.Before(recent) {
			warnings = append(warnings, p.warning(a.Name))
		}
	}
	for _, region := range known {
		if !c.heard[region] && !slices.ContainsFunc(agents, func(a Agent) bool { return a.Region == region }) {
			warnings = append(warnings, fmt.Sprintf("the usage of region %s is missing: this director has not reached any of its agents since it started", region))
		}
	}
	if len(warnings) == 0 && (!synced || len(c.heard) == 0) {
		warnings = append(warnings, "usage may be missing: this director has not heard from all agents since it started")
	}
	c.mu.Unlock()
	report := q.Report(c.opts.Now(), ledgers...)
	report.Warnings = append(report.Warnings, warnings...)
	return report
}

var (
	errLost     = errors.New("it is unreachable")
	errSilent   = errors.New("it did not respond in time")
	errOldAgent = errors.New("it runs a version that does not count usage")
)

func (p progress) warning(agent string) string {
	why := cmp.Or(p.err, errSilent)
	if p.read.IsZero() {
		return fmt.Sprintf("the usage of agent %s is missing: %s", agent, why)
	}
	return fmt.Sprintf("the usage of agent %s after %s is missing: %s", agent, p.read.UTC().Format(time.RFC3339), why)
}

// poll reads the changes of every agent.
func (c *Collector) poll(ctx context.Context) {
	began, agents := c.opts.Now(), c.opts.Agents()
	c.mu.Lock()
	done := c.done
	c.done = make(chan struct{})
	maps.DeleteFunc(c.agents, func(name string, _ progress) bool {
		return !slices.ContainsFunc(agents, func(a Agent) bool { return a.Name == name })
	})
	maps.DeleteFunc(c.ledgers, func(_ ledgerID, l *usage.Ledger) bool { return l.Expire(began) })
	c.mu.Unlock()
	defer close(done)
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for _, a := range agents {
		g.Go(func() error {
			c.mu.Lock()
			p := c.agents[a.Name]
			c.mu.Unlock()
			if p.err = c.read(ctx, a, &p); p.err == nil {
				p.read = began
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.agents[a.Name] = p; p.err == nil {
				c.heard[a.Region] = true
			}
			return nil
		})
	}
	_ = g.Wait() // always nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.polled = began
}

// read copies the pages of an agent's ledger that follow p, and advances p.
func (c *Collector) read(ctx context.Context, a Agent, p *progress) error {
	if a.Lost {
		return errLost
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silent := time.AfterFunc(responseTimeout, func() { giveUp(errSilent) })
	defer silent.Stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: func() { silent.Stop() }})
	transport := c.transport(a)
	defer transport.CloseIdleConnections()
	for range maxPages {
		page, err := fetch(ctx, transport, p)
		if err == nil {
			err = c.merge(a.Region, page)
		}
		if err != nil {
			return err
		}
		if p.run, p.version = page.Run, page.Version; !page.More {
			return nil
		}
	}
	return errors.New("its totals are still being read")
}

func fetch(ctx context.Context, via http.RoundTripper, after *progress) (page usage.Page, err error) {
	body, err := exchange(ctx, via, http.MethodGet, fmt.Sprintf("%s?run=%s&version=%d", usage.PagePath, url.QueryEscape(after.run), after.version), nil, maxPage, errOldAgent)
	if err == nil {
		err = json.Unmarshal(body, &page)
	}
	return page, err
}

// merge adds a page from an agent of the given region to the copy of its ledger.
func (c *Collector) merge(region regions.ID, page usage.Page) error {
	parts := map[ledgerID][]usage.Row{}
	for _, row := range page.Rows {
		id := ledgerID{region, page.Ledger, row.Region != string(region)}
		row.Region = string(region)
		parts[id] = append(parts[id], row)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, rows := range parts {
		if c.ledgers[id] == nil {
			if len(c.ledgers) >= maxLedgers {
				return errors.New("the director holds the totals of too many past agents; set agent.usage.file and restart the director")
			}
			c.ledgers[id] = usage.NewLedger(page.Ledger)
		}
		page.Rows = rows
		c.ledgers[id].Merge(page)
	}
	return nil
}
