// Package gameday runs a drill against a real fleet, in real time. It does only what an operator
// may do at any time, which is to drain regions and to weigh them, and sees what comes of it by what
// directors answer and by requests of its own.
package gameday

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Load is what a region has in flight and in line, and its slots.
type Load struct{ Load, Slots float64 }

// Order is an operator's word on a region.
type Order struct {
	Do     simulations.Do // Drain or Weight
	Region regions.ID
	Share  regions.Permille // of a weight
}

// String is the order as people say it.
func (o Order) String() string {
	if o.Do == simulations.Weight {
		return fmt.Sprintf("weight %s %g%%", o.Region, float64(o.Share)/10)
	}
	return fmt.Sprintf("%s %s", o.Do, o.Region)
}

// Sight is what is seen of a fleet.
type Sight struct {
	Loads map[regions.ID]Load
	// Sent is which part of all people directors send to each region by now.
	Sent map[regions.ID]float64
	// Holds are the orders of the day that hold: anybody can end them.
	Holds []Order
}

// Fleet is what is drilled.
type Fleet interface {
	// Order gives an order, which ends by itself after a time, whatever becomes of who gave it.
	// Where somebody else's of the kind holds, it is refused.
	Order(ctx context.Context, o Order, ends time.Duration) error
	// Lift ends it, if it has not ended.
	Lift(ctx context.Context, o Order) error
	Look(ctx context.Context) (Sight, error)
}

// Answer is what came of a request.
type Answer struct {
	First  time.Duration // until the first byte; 0 if none came
	Region regions.ID    // that answered; empty if it did not say
	Err    error
	Cut    bool // it broke off
}

// Options say what is run, and how.
type Options struct {
	Drill *simulations.Drill
	Fleet Fleet
	// Ask makes a request as a client would, with a connection of its own.
	Ask func(context.Context) Answer
	// Every is the time between two requests.
	Every time.Duration
	// Abort is the share of the last requests that may fail before all is put back.
	Abort float64
	// Say is told what happens.
	Say func(string)
}

const (
	// lastRequests are those that Abort counts: with fewer one that fails by chance ends the day.
	lastRequests = 20
	// besides is how many requests may be under way: a fleet that hangs gets no more.
	besides = 100
	// slack is how much longer an order holds than it is to: its end is ordered, too.
	slack = time.Minute
	// takes is how long an order may have no effect on what directors answer: they hear of it within a
	// second, and plan each second.
	takes = 15 * time.Second
	// restoring bounds the calls that put all back.
	restoring = 30 * time.Second
)

// ErrAborted ends a day on which too much failed.
var ErrAborted = errors.New("too many requests failed; rolling back the drill's overrides")

// ErrStopped ends a day of which somebody has ended an order.
var ErrStopped = errors.New("removed by another operator; rolling back the drill's overrides")

// errNoEffect ends a day of which an order changes nothing.
var errNoEffect = errors.New("override has no effect")

// Can says what of a drill can't be done to a real fleet.
func Can(d *simulations.Drill) error {
	var errs []error
	for i, f := range d.Timeline {
		if f.Do != simulations.Drain && f.Do != simulations.Weight {
			errs = append(errs, fmt.Errorf("timeline[%d]: %s would harm real clients; only drain and weight are allowed on a real fleet", i, f.Do))
		}
		if f.Do == simulations.Weight && f.Share >= regions.Whole {
			errs = append(errs, fmt.Errorf("timeline[%d]: weight must be below 100%%", i))
		}
		for j, g := range d.Timeline[:i] {
			if f.Do == g.Do && f.Region == g.Region && f.At < g.At+lasts(d, &g) && g.At < f.At+lasts(d, &f) {
				errs = append(errs, fmt.Errorf("timeline[%d]: %s of %s must not overlap timeline[%d]", i, f.Do, f.Region, j))
			}
		}
	}
	if len(d.Timeline) == 0 {
		errs = append(errs, errors.New("timeline is empty; add a drain or a weight"))
	}
	return errors.Join(errs...)
}

// lasts is how long a fault does.
func lasts(d *simulations.Drill, f *simulations.Fault) time.Duration {
	return cmp.Or(f.For, d.For-f.At)
}

// step is an order's beginning or end.
type step struct {
	at time.Duration
	Order
	ends time.Duration // after which the order ends by itself; 0 ends it
}

func steps(d *simulations.Drill) []step {
	var out []step
	for i := range d.Timeline {
		f := &d.Timeline[i]
		o, last := Order{f.Do, f.Region, f.Share}, lasts(d, f)
		out = append(out, step{f.At, o, last + slack})
		if f.At+last < d.For { // what lasts to the end is put back with all else
			out = append(out, step{f.At + last, o, 0})
		}
	}
	slices.SortStableFunc(out, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return out
}

// day is one that is under way.
type day struct {
	Options
	began  time.Time
	record *simulations.Recorder
	index  map[regions.ID]int
	orders map[Order]*effect // those that hold
	sent   map[regions.ID]float64
	failed []bool // of the last requests
}

// effect is what came of an order.
type effect struct {
	given  time.Duration
	before float64 // which part of all people was sent to the region
	shown  bool
}

// Run runs the drill until its end, until ctx ends or until too much fails, and puts all back.
// What was measured until then is the result, also beside an error; but nothing has held then.
func Run(ctx context.Context, o Options) (*simulations.Result, error) {
	if err := Can(o.Drill); err != nil {
		return nil, err
	}
	d := &day{Options: o, began: time.Now(), index: map[regions.ID]int{}, orders: map[Order]*effect{}}
	var ids []regions.ID
	for i, r := range o.Drill.World.Regions {
		ids, d.index[r.Name] = append(ids, r.Name), i
	}
	d.record = simulations.NewRecorder(o.Drill, ids)
	err := d.look(ctx) // how it is before anything is done
	if err == nil {
		err = d.run(ctx)
	}
	cut, ended := err != nil, d.now()
	err = errors.Join(err, d.restore(ctx))
	result := d.record.Result("rhumb", true)
	for i := range result.Checks {
		if c := &result.Checks[i]; cut && c.Held { // what was to hold for longer is not known to
			c.Held, c.Note = false, fmt.Sprintf("the drill ended after %s", ended.Round(time.Second))
		}
	}
	return result, err
}

// now is the time since it began.
func (d *day) now() time.Duration { return time.Since(d.began) }

// asked is a request that has ended.
type asked struct {
	at time.Duration
	Answer
}

func (d *day) run(until context.Context) (err error) {
	ctx, cancel := context.WithTimeout(until, d.Drill.For)
	defer cancel()
	asking, stop := context.WithCancel(until)
	defer stop()
	// Who takes an answer makes room for a request, so that each that is under way can end.
	ended, room := make(chan asked, besides), make(chan struct{}, besides)
	var requests sync.WaitGroup
	defer func() {
		if err != nil {
			stop() // nobody waits for answers before all is put back
		}
		requests.Wait()
		for len(ended) > 0 && err == nil {
			d.count(<-ended)
		}
	}()
	ask, look := time.NewTicker(d.Every), time.NewTicker(time.Second)
	defer ask.Stop()
	defer look.Stop()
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
			if err := d.do(ctx, todo[0]); err != nil {
				return err
			}
			if todo = todo[1:]; len(todo) > 0 {
				next.Reset(max(0, todo[0].at-d.now()))
			}
		case <-look.C:
			if err := d.look(ctx); err != nil {
				return err
			}
		case <-ask.C:
			select {
			case room <- struct{}{}:
				at := d.now()
				requests.Go(func() { ended <- asked{at, d.Ask(asking)} })
			default: // as many as may be are under way
			}
		case a := <-ended:
			<-room
			if d.count(a); d.tooMany() {
				return ErrAborted
			}
		}
	}
}

// do gives an order, or ends it.
func (d *day) do(ctx context.Context, s step) (err error) {
	what := s.String()
	if s.ends > 0 {
		d.orders[s.Order] = &effect{given: d.now(), before: d.sent[s.Region]}
		err = d.Fleet.Order(ctx, s.Order, s.ends)
	} else {
		what = "end of " + what
		if err = d.Fleet.Lift(ctx, s.Order); err == nil {
			delete(d.orders, s.Order)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	d.tell("%s", what)
	return nil
}

// tell says what happens, and keeps it with the result.
func (d *day) tell(format string, args ...any) {
	d.record.Event(d.now(), format, args...)
	d.Say(fmt.Sprintf(format, args...))
}

// restore ends what is still ordered, also when its caller has been told to stop.
func (d *day) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoring)
	defer cancel()
	var errs []error
	for o := range d.orders {
		if err := d.Fleet.Lift(ctx, o); err != nil {
			errs = append(errs, fmt.Errorf("failed to remove %s, which stays active until it expires: %w", o, err))
		}
	}
	return errors.Join(errs...)
}

// look samples the regions' loads, and sees what became of the orders.
func (d *day) look(ctx context.Context) error {
	seen, err := d.Fleet.Look(ctx)
	if err != nil {
		if d.sent == nil {
			return fmt.Errorf("read initial fleet state: %w", err)
		}
		return nil // the drill's bounds on loads will say that nobody measured
	}
	for id, x := range seen.Loads {
		if i, ok := d.index[id]; ok {
			d.record.Load(d.now(), i, x.Load, x.Slots)
		}
	}
	d.sent = seen.Sent
	for o, e := range d.orders {
		if !slices.Contains(seen.Holds, o) {
			return fmt.Errorf("%s: %w", o, ErrStopped)
		}
		if err := d.effect(o, e); err != nil {
			return err
		}
	}
	return nil
}

// effect looks whether directors answer by an order. One on a region to which they sent nobody has none.
func (d *day) effect(o Order, e *effect) error {
	now := d.sent[o.Region]
	switch {
	case e.shown || e.before == 0:
	case now == 0, o.Do == simulations.Weight && now < e.before:
		e.shown = true
		d.tell("%s: directors route %.0f%% of clients to the region (was %.0f%%)", o, 100*now, 100*e.before)
	case d.now()-e.given > takes:
		return fmt.Errorf("%s: %w: after %s directors still route %.0f%% of clients to the region", o, errNoEffect, takes, 100*now)
	}
	return nil
}

func (d *day) count(a asked) {
	region, known := d.index[a.Region]
	if !known {
		region = -1
	}
	d.record.Request(simulations.Request{Arrived: a.at, First: a.First, Region: region, Failed: a.Err != nil && !a.Cut, Cut: a.Cut, Sent: 1})
	if a.Err != nil {
		d.record.Event(a.at, "a request failed: %v", a.Err)
	}
	if d.failed = append(d.failed, a.Err != nil); len(d.failed) > lastRequests {
		d.failed = d.failed[1:]
	}
}

func (d *day) tooMany() bool {
	n := 0
	for _, failed := range d.failed {
		if failed {
			n++
		}
	}
	return len(d.failed) == lastRequests && float64(n) > d.Abort*lastRequests
}
