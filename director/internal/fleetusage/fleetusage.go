// Package fleetusage collects the agents' usage totals at a director, and queries their pods and recent requests
// on demand.
//
// The director saves a copy of all totals, so a report still includes agents that have since stopped. It gets those
// that it has missed from the other directors.
package fleetusage

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/rhumb-lb/rhumb/director/internal/polling"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// freshFor is how long the result of a poll is reused, so that frequent reports do not load the agents.
	freshFor = time.Second
	// reportWait is how long a report waits for a poll.
	reportWait = 3 * time.Second
)

// Agent is an agent that is, or recently was, a member of the fleet.
type Agent struct {
	Name   string
	Region core.RegionID
	Lost   bool // it has stopped responding without leaving the fleet
	// The remaining fields come from its latest status.
	Epoch             uint64
	Stopping, Drained bool
}

// Options configures a [Collector].
type Options struct {
	Agents func() []Agent
	// Directors returns the names of the other directors that are alive.
	Directors func() []string
	// Regions returns the regions that the director knows of, and whether it has had time to hear from all. After a
	// restart, it may know a region long before that region's agents.
	Regions func() (known []core.RegionID, synced bool)
	// Dial opens an authenticated connection to a member.
	Dial func(ctx context.Context, member string) (net.Conn, error)
	// Saved receives the result of each regular attempt to save the store.
	Saved func(error)
	Now   func() time.Time
}

// Collector reads the agents' totals and reports their sums. It is safe for concurrent use.
type Collector struct {
	opts  Options
	store *totals.Store
	conns *polling.Connections
	wake  chan struct{} // asks Run for a poll; capacity 1

	queries singleflight.Group // by URL

	mu      sync.Mutex
	members map[string]progress    // by name
	heard   map[core.RegionID]bool // the regions of which an agent has been read
	polled  time.Time              // when the latest complete poll began
	done    chan struct{}          // closed when the poll that begins next has ended
}

// New returns a collector that fills the given store. It reads nothing until [Collector.Run].
func New(store *totals.Store, o Options) *Collector {
	return &Collector{
		opts: o, store: store, conns: polling.New(o.Dial), wake: make(chan struct{}, 1), done: make(chan struct{}),
		members: map[string]progress{}, heard: map[core.RegionID]bool{},
	}
}

// Report returns the fleet's usage, with a warning for each gap. It fails as [totals.Store.Report] does.
func (c *Collector) Report(ctx context.Context, q usage.Query) (usage.Report, error) {
	members, warnings := c.Refresh(ctx, q.Until)
	report, err := c.store.Report(q, members...)
	report.Warnings = append(report.Warnings, warnings...)
	return report, err
}

// Refresh has the agents read, unless that has just been done. It returns their names, and a warning for each agent or
// region whose usage up to the given day it lacks.
func (c *Collector) Refresh(ctx context.Context, until string) (names, warnings []string) {
	recent := c.opts.Now().Add(-freshFor)
	c.awaitPoll(ctx, recent)
	agents := c.opts.Agents()
	for _, a := range agents {
		names = append(names, a.Name)
		p := c.progressOf(a.Name)
		if isFresh := p.err == nil && !p.read.Before(recent); isFresh || p.hasFinalCount(a) {
			continue
		}
		switch seen, why := c.store.SeenUntil(a.Name).UTC(), cmp.Or(p.err, errSilent); {
		case seen.IsZero():
			warnings = append(warnings, fmt.Sprintf("the usage of agent %s is missing: %s", a.Name, why))
		case seen.Format(time.DateOnly) <= until:
			warnings = append(warnings, fmt.Sprintf("the usage of agent %s after %s is missing: %s", a.Name, seen.Format(time.RFC3339), why))
		}
	}
	known, synced := c.opts.Regions()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, region := range known {
		if !c.heard[region] && !slices.ContainsFunc(agents, func(a Agent) bool { return a.Region == region }) {
			warnings = append(warnings, fmt.Sprintf("the latest usage of region %s is missing: this director has not reached any of its agents since it started", region))
		}
	}
	if isStarting := !synced || len(c.heard) == 0; isStarting && len(warnings) == 0 {
		warnings = append(warnings, "usage may be missing: this director has not heard from all agents since it started")
	}
	return names, warnings
}

// awaitPoll waits a while for a poll that began after the given time.
func (c *Collector) awaitPoll(ctx context.Context, after time.Time) {
	c.mu.Lock()
	isFresh, done := c.polled.After(after), c.done
	c.mu.Unlock()
	if isFresh {
		return
	}
	wakeup.Notify(c.wake)
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
