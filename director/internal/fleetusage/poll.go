package fleetusage

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// pollInterval is how often agents are read when no report is requested. It bounds the usage that
	// is missing from reports after an agent is lost.
	pollInterval = 30 * time.Second
	// watchInterval is how often agents that start or stop are read. One that stops waits for that.
	watchInterval = 500 * time.Millisecond
	// A member has responseTimeout to begin its first response, so that one that hangs does not delay a
	// report, and readTimeout to send everything.
	responseTimeout = 2500 * time.Millisecond
	readTimeout     = 10 * time.Second
	// maxParallel is the number of members that a poll reads at the same time.
	maxParallel = 32
	// retireWithin is how soon after its last reading a drained agent must be revoked for its totals to count as whole.
	retireWithin = 5 * time.Second
)

var (
	errLost   = errors.New("it is unreachable")
	errSilent = errors.New("it did not respond in time")
)

// progress says how far a member's totals have been read.
type progress struct {
	turn   chan struct{} // holds a value while the member is read
	cursor totals.Cursor
	state  Agent     // at the latest attempt
	read   time.Time // when the copy was last complete; zero if never
	err    error     // why the latest attempt failed, or nil
	// drained is like read, but zero unless the agent was drained at that time.
	drained time.Time
}

// hasFinalCount reports whether the agent's current run has been read to its end.
func (p *progress) hasFinalCount(a Agent) bool { return p.cursor.Finished && p.state.Epoch == a.Epoch }

// Run polls the agents and the other directors until ctx is canceled.
func (c *Collector) Run(ctx context.Context) error {
	defer c.conns.Keep()
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for wakeup.Rest(ctx, watchInterval) {
			c.watch(ctx, &watching)
		}
	})
	tick := wakeup.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		c.opts.Saved(c.store.Maintain())
		select {
		case <-ctx.Done():
			watching.Wait()
			c.noteRetirements()
			c.opts.Saved(c.store.Save())
			return nil
		case <-tick.C:
		case <-c.wake:
		}
		c.poll(ctx)
	}
}

// watch begins to read the agents that have just started or are stopping, and notes those that have been retired.
func (c *Collector) watch(ctx context.Context, reading *sync.WaitGroup) {
	for _, a := range c.opts.Agents() {
		if a.Lost {
			continue
		}
		c.store.Sight(a.Name)
		p := c.progressOf(a.Name)
		isDue := a.Stopping || a.Epoch != p.state.Epoch
		if isDue && len(p.turn) == 0 && !p.hasFinalCount(a) {
			reading.Go(func() { c.read(ctx, a) })
		}
	}
	c.noteRetirements()
}

// noteRetirements ends the runs of a drained region that was revoked, and so forgotten, right after it was read. That is
// how rhumb retire region proceeds.
func (c *Collector) noteRetirements() {
	known, _ := c.opts.Regions()
	endings := map[string]totals.Ending{}
	c.mu.Lock()
	for _, p := range c.members {
		if c.opts.Now().Sub(p.drained) <= retireWithin && !slices.Contains(known, p.state.Region) {
			endings[p.cursor.Run] = totals.Retired
		}
	}
	c.mu.Unlock()
	if len(endings) > 0 {
		c.store.Conclude(func(id string, _ *totals.Run) totals.Ending { return endings[id] })
	}
}

// poll reads every agent, and then what only other directors have.
func (c *Collector) poll(ctx context.Context) {
	began, agents := c.opts.Now(), c.opts.Agents()
	var directors []Agent
	for _, name := range c.opts.Directors() {
		directors = append(directors, Agent{Name: name})
	}
	c.noteRetirements()
	c.mu.Lock()
	done := c.done
	c.done = make(chan struct{})
	maps.DeleteFunc(c.members, func(name string, _ progress) bool {
		hasName := func(a Agent) bool { return a.Name == name }
		return !slices.ContainsFunc(agents, hasName) && !slices.ContainsFunc(directors, hasName)
	})
	c.mu.Unlock()
	defer close(done)
	var names []string
	for _, m := range slices.Concat(agents, directors) {
		names = append(names, m.Name)
	}
	c.conns.Keep(names...)
	for _, members := range [][]Agent{agents, directors} {
		var g errgroup.Group
		g.SetLimit(maxParallel)
		for _, m := range members {
			g.Go(func() error {
				c.read(ctx, m)
				return nil
			})
		}
		_ = g.Wait() // always nil
	}
	c.noteVanished()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.polled = began
}

// noteVanished ends the runs that will have no final count. Those of a region that is cut off may be going on.
func (c *Collector) noteVanished() {
	known, synced := c.opts.Regions()
	if !synced {
		return
	}
	isCutOff, alive := map[string]bool{}, map[string]progress{}
	for _, region := range known {
		isCutOff[string(region)] = true
	}
	for _, a := range c.opts.Agents() {
		if !a.Lost {
			isCutOff[string(a.Region)] = false
			alive[a.Name] = c.progressOf(a.Name)
		}
	}
	c.store.Conclude(func(id string, r *totals.Run) totals.Ending {
		p, isAlive := alive[r.Agent]
		hasRestarted := p.err == nil && p.cursor.Run != "" && p.cursor.Run != id
		if mayRun := isAlive && !hasRestarted; mayRun || isCutOff[r.Region] {
			return totals.Running
		}
		return totals.Vanished
	})
}

func (c *Collector) progressOf(name string) progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.members[name].turn == nil {
		c.members[name] = progress{turn: make(chan struct{}, 1)}
	}
	return c.members[name]
}

// read copies a member's changes, and records the outcome. A director has no region.
func (c *Collector) read(ctx context.Context, a Agent) {
	turn := c.progressOf(a.Name).turn
	turn <- struct{}{}
	defer func() { <-turn }()
	began, p := c.opts.Now(), c.progressOf(a.Name)
	p.cursor.Finished = p.hasFinalCount(a)
	if a.Epoch != p.state.Epoch { // it may run on another machine now
		c.conns.Close(a.Name)
	}
	p.state = a
	if p.err = c.copy(ctx, a, &p.cursor); p.err != nil {
		c.conns.Close(a.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.err == nil && a.Region != "" {
		c.heard[a.Region] = true
		p.read, p.drained = began, time.Time{}
		if a.Drained {
			p.drained = began
		}
	}
	c.members[a.Name] = p
}

// copy fetches what follows a cursor. It saves an agent's final count at once, and then lets the agent go.
func (c *Collector) copy(ctx context.Context, a Agent, at *totals.Cursor) error {
	if a.Lost {
		return errLost
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silent := time.AfterFunc(responseTimeout, func() { giveUp(errSilent) })
	defer silent.Stop()
	if a.Stopping { // its final count is worth waiting for
		silent.Stop()
	}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: func() { silent.Stop() }})
	transport := c.conns.To(a.Name)
	from := totals.Source{Agent: a.Name, Region: string(a.Region), Get: func(target string) ([]byte, error) {
		return exchange(ctx, transport, http.MethodGet, target, nil, totals.MaxSheet)
	}}
	wasFinished := at.Finished
	err := c.store.Copy(from, at)
	if at.Finished && !wasFinished && c.store.Save() == nil { // Run reports a failure
		_, _ = exchange(ctx, transport, http.MethodPost, totals.ReceiptPath, nil, 0) // or else the agent waits a little longer
	}
	return err
}
