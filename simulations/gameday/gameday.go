// Package gameday runs a drill against a real fleet in real time. It uses only routine
// operator overrides (drains and weights), and observes their effect through the
// directors' answers and its own probe requests.
package gameday

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Load holds a region's number of running and queued requests, and its slots.
type Load struct{ Load, Slots float64 }

// Order is an operator override for a region.
type Order struct {
	Do     simulations.Do // Drain or Weight
	Region core.RegionID
	Share  core.Permille // the weight, if Do is Weight
}

// String formats the override like the equivalent CLI command.
func (o Order) String() string {
	if o.Do == simulations.Weight {
		return fmt.Sprintf("weight %s %g%%", o.Region, float64(o.Share)/10)
	}
	return fmt.Sprintf("%s %s", o.Do, o.Region)
}

// Sight is a snapshot of the fleet's state.
type Sight struct {
	Loads map[core.RegionID]Load
	// Sent is the share of the client population that directors route to each region.
	Sent map[core.RegionID]float64
	// Holds lists the drill's overrides that are still active. Any operator can remove one.
	Holds []Order
}

// Fleet controls and observes the fleet under test.
type Fleet interface {
	// Order applies an override that expires after the given duration, even if the caller
	// dies. It fails if another operator's override of the same kind is active.
	Order(ctx context.Context, o Order, ends time.Duration) error
	// Lift removes the override if it is still active.
	Lift(ctx context.Context, o Order) error
	Look(ctx context.Context) (Sight, error)
}

// Answer is the outcome of a probe request.
type Answer struct {
	First  time.Duration // time to first byte; 0 if none arrived
	Region core.RegionID // serving region; empty if unknown
	Err    error
	Cut    bool // the response was interrupted
}

// Options configures [Run].
type Options struct {
	Drill *simulations.Drill
	Fleet Fleet
	// Ask sends one probe request on a new connection. If it is nil, none are sent.
	Ask func(context.Context) Answer
	// Every is the interval between probe requests.
	Every time.Duration
	// Abort is the highest tolerated fraction of failures among the last 20 probes. Above it, the
	// drill stops and its overrides are removed.
	Abort float64
	// Ramp is how long Fleet takes to bring a drain into full effect.
	Ramp time.Duration
	// Say receives progress messages.
	Say func(string)
}

const (
	// abortWindow is the number of recent probes over which the failure ratio is compared with
	// Options.Abort. With fewer, one chance failure would abort the drill.
	abortWindow = 20
	// maxProbes limits concurrent probes, so that they do not pile up on a hung fleet.
	maxProbes = 100
	// expiryMargin is how long after the planned end of its fault an override expires. The drill
	// removes its overrides itself, so expiry matters only if that removal fails.
	expiryMargin = time.Minute
	// effectTimeout is how long an override may take to change the directors' answers. Directors
	// normally receive an override within a second and replan every second.
	effectTimeout = 15 * time.Second
	// rollbackTimeout bounds the removal of the remaining overrides.
	rollbackTimeout = 30 * time.Second
)

// ErrAborted indicates that the probe failure ratio exceeded Options.Abort.
var ErrAborted = errors.New("too many requests failed; rolling back the drill's overrides")

// ErrStopped indicates that another operator removed one of the drill's overrides.
var ErrStopped = errors.New("removed by another operator; rolling back the drill's overrides")

var errNoEffect = errors.New("override has no effect")

// Can returns an error for each part of the drill that cannot run against a real fleet.
func Can(d *simulations.Drill) error {
	var errs []error
	for i, f := range d.Timeline {
		if f.Do != simulations.Drain && f.Do != simulations.Weight {
			errs = append(errs, fmt.Errorf("timeline[%d]: %s would harm real clients; only drain and weight are allowed on a real fleet", i, f.Do))
		}
		if f.Do == simulations.Weight && f.Share >= core.Whole {
			errs = append(errs, fmt.Errorf("timeline[%d]: weight must be below 100%%", i))
		}
		for j, g := range d.Timeline[:i] {
			if f.Do == g.Do && f.Region == g.Region && f.At < g.At+faultDuration(d, &g) && g.At < f.At+faultDuration(d, &f) {
				errs = append(errs, fmt.Errorf("timeline[%d]: %s of %s must not overlap timeline[%d]", i, f.Do, f.Region, j))
			}
		}
	}
	for i, e := range d.Want {
		if e.Away.Op != "" {
			errs = append(errs, fmt.Errorf("want[%d].away: the nearest region is unknown on a real fleet; use served instead", i))
		}
	}
	if len(d.Timeline) == 0 {
		errs = append(errs, errors.New("timeline is empty; add a drain or a weight"))
	}
	return errors.Join(errs...)
}

// faultDuration returns a fault's duration, by default the rest of the drill.
func faultDuration(d *simulations.Drill, f *simulations.Fault) time.Duration {
	return cmp.Or(f.For, d.For-f.At)
}

// step applies or removes an override.
type step struct {
	at time.Duration
	Order
	ends time.Duration // time until the override expires; 0 means that the step removes it
}

func steps(d *simulations.Drill) []step {
	var out []step
	for i := range d.Timeline {
		f := &d.Timeline[i]
		o, last := Order{f.Do, f.Region, f.Share}, faultDuration(d, f)
		out = append(out, step{f.At, o, last + expiryMargin})
		if f.At+last < d.For { // otherwise the final rollback removes it
			out = append(out, step{f.At + last, o, 0})
		}
	}
	slices.SortStableFunc(out, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return out
}

// runner is the state of a running drill.
type runner struct {
	Options
	began     time.Time
	record    *simulations.Recorder
	index     map[core.RegionID]int
	overrides map[Order]*effect // active overrides
	sent      map[core.RegionID]float64
	failed    []bool // outcomes of the most recent probes
}

// effect tracks whether an override has changed routing.
type effect struct {
	given  time.Duration
	before float64 // the region's share of clients before the override
	shown  bool
}

// Run runs the drill until it finishes, ctx is canceled or too many probes fail, then
// removes its overrides. If the drill ends early, Run returns the partial result along
// with the error and marks every check as failed.
func Run(ctx context.Context, o Options) (*simulations.Result, error) {
	if err := Can(o.Drill); err != nil {
		return nil, err
	}
	d := &runner{Options: o, began: time.Now(), index: map[core.RegionID]int{}, overrides: map[Order]*effect{}}
	var ids []core.RegionID
	for i, r := range o.Drill.World.Regions {
		ids, d.index[r.Name] = append(ids, r.Name), i
	}
	d.record = simulations.NewRecorder(o.Drill, ids)
	err := d.pollFleet(ctx) // baseline, before any override
	if err == nil {
		err = d.run(ctx)
	}
	cut, ended := err != nil, d.now()
	err = errors.Join(err, d.rollBack(ctx))
	result := d.record.Result("rhumb", true)
	for i := range result.Checks {
		if c := &result.Checks[i]; cut && c.Held { // a partial run cannot confirm a check
			c.Held, c.Note = false, fmt.Sprintf("the drill ended after %s", ended.Round(time.Second))
		}
	}
	return result, err
}

// now returns the time since the drill started.
func (d *runner) now() time.Duration { return time.Since(d.began) }

// probeResult is a finished probe and its start time.
type probeResult struct {
	at time.Duration
	Answer
}

func (d *runner) run(until context.Context) (err error) {
	ctx, cancel := context.WithTimeout(until, d.Drill.For)
	defer cancel()
	probeCtx, stop := context.WithCancel(until)
	defer stop()
	// A semaphore slot is released only when its probe's result has been received, so the results
	// channel always has room and a send never blocks.
	ended, sem := make(chan probeResult, maxProbes), make(chan struct{}, maxProbes)
	var requests sync.WaitGroup
	defer func() {
		if err != nil {
			stop() // do not delay the rollback for probes in flight
		}
		requests.Wait()
		for len(ended) > 0 && err == nil {
			d.count(<-ended)
		}
	}()
	probe, poll := time.NewTicker(d.Every), time.NewTicker(time.Second)
	defer probe.Stop()
	defer poll.Stop()
	if d.Ask == nil {
		probe.Stop()
	}
	todo := steps(d.Drill)
	next := time.NewTimer(todo[0].at)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			if d.now() < d.Drill.For-time.Second {
				return fmt.Errorf("drill interrupted after %s: %w", d.now().Round(time.Second), context.Cause(ctx))
			}
			return nil
		case <-next.C:
			if err := d.applyStep(ctx, todo[0]); err != nil {
				return err
			}
			if todo = todo[1:]; len(todo) > 0 {
				next.Reset(max(0, todo[0].at-d.now()))
			}
		case <-poll.C:
			if err := d.pollFleet(ctx); err != nil {
				return err
			}
		case <-probe.C:
			select {
			case sem <- struct{}{}:
				at := d.now()
				requests.Go(func() { ended <- probeResult{at, d.Ask(probeCtx)} })
			default: // at the concurrency limit; skip this probe
			}
		case a := <-ended:
			<-sem
			if d.count(a); d.shouldAbort() {
				return ErrAborted
			}
		}
	}
}

// applyStep applies or removes an override.
func (d *runner) applyStep(ctx context.Context, s step) (err error) {
	what := s.String()
	if s.ends > 0 {
		d.overrides[s.Order] = &effect{given: d.now(), before: d.sent[s.Region]}
		err = d.Fleet.Order(ctx, s.Order, s.ends)
	} else {
		what = "end of " + what
		if err = d.Fleet.Lift(ctx, s.Order); err == nil {
			delete(d.overrides, s.Order)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	d.logEvent("%s", what)
	return nil
}

// logEvent reports an event and records it in the result.
func (d *runner) logEvent(format string, args ...any) {
	d.record.Event(d.now(), format, args...)
	d.Say(fmt.Sprintf(format, args...))
}

// rollBack removes the remaining overrides, even if ctx is canceled.
func (d *runner) rollBack(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	var errs []error
	for o := range d.overrides {
		if err := d.Fleet.Lift(ctx, o); err != nil {
			errs = append(errs, fmt.Errorf("failed to remove %s, which stays active until it expires: %w", o, err))
		}
	}
	return errors.Join(errs...)
}

// pollFleet records the regions' load and checks that the overrides are active and effective.
func (d *runner) pollFleet(ctx context.Context) error {
	seen, err := d.Fleet.Look(ctx)
	if err != nil {
		if d.sent == nil {
			return fmt.Errorf("read initial fleet state: %w", err)
		}
		return nil // skip this sample; the drill's load checks report any gaps
	}
	for id, x := range seen.Loads {
		if i, ok := d.index[id]; ok {
			d.record.Load(d.now(), i, x.Load, x.Slots)
		}
	}
	d.sent = seen.Sent
	for o, e := range d.overrides {
		if !slices.Contains(seen.Holds, o) {
			return fmt.Errorf("%s: %w", o, ErrStopped)
		}
		if err := d.checkEffect(o, e); err != nil {
			return err
		}
	}
	return nil
}

// checkEffect returns an error if an override has not changed routing in time. The check is skipped
// if the region had no clients before the override, because no change could be seen.
func (d *runner) checkEffect(o Order, e *effect) error {
	now := d.sent[o.Region]
	timeout := effectTimeout
	if o.Do == simulations.Drain {
		timeout += d.Ramp
	}
	switch {
	case e.shown || e.before == 0:
	case now == 0, o.Do == simulations.Weight && now < e.before:
		e.shown = true
		d.logEvent("%s: directors route %.0f%% of clients to the region (was %.0f%%)", o, 100*now, 100*e.before)
	case d.now()-e.given > timeout:
		return fmt.Errorf("%s: %w: after %s directors still route %.0f%% of clients to the region", o, errNoEffect, timeout, 100*now)
	}
	return nil
}

func (d *runner) count(a probeResult) {
	region, known := d.index[a.Region]
	if !known {
		region = -1
	}
	d.record.Request(simulations.Request{Arrived: a.at, First: a.First, Region: region, Failed: a.Err != nil && !a.Cut, Cut: a.Cut, Sent: 1})
	if a.Err != nil {
		d.record.Event(a.at, "a request failed: %v", a.Err)
	}
	if d.failed = append(d.failed, a.Err != nil); len(d.failed) > abortWindow {
		d.failed = d.failed[1:]
	}
}

func (d *runner) shouldAbort() bool {
	n := 0
	for _, failed := range d.failed {
		if failed {
			n++
		}
	}
	return len(d.failed) == abortWindow && float64(n) > d.Abort*abortWindow
}
