package rehearsal

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/simulations"
)

const (
	pollEvery   = time.Second
	pollTimeout = 4 * time.Second
	// blindFor is how long polls may fail.
	blindFor = 8 * time.Second
	// longestLinger bounds the wait for the requests that are still open at the end.
	longestLinger = time.Minute
)

// watcher reads the requests that end in the fleet.
type watcher struct {
	fleet   Fleet
	drill   *simulations.Drill
	began   time.Time
	ended   time.Duration     // when the overrides had been removed
	regions []adminapi.Region // as they first reported
	feeds   []feed            // indexed like regions
	bases   map[string]string // by adapter
	peaks   []peaks.Model     // only for a drill that records none
	guard   guard
	tally   *tally
}

// feed follows one region's records.
type feed struct {
	seen    map[recordID]bool // in the last list
	fresh   []usage.Request   // new in it
	hasGaps bool
}

type recordID struct {
	agent, id string
	ended     int64
}

func newWatcher(ctx context.Context, fleet Fleet, d *simulations.Drill, ramp time.Duration) (*watcher, error) {
	all, err := fleet.Regions(ctx)
	if err != nil {
		return nil, err
	}
	var drains []*drain
	for _, f := range d.Timeline {
		if f.Do != simulations.Drain {
			continue
		}
		forecast, err := fleet.Forecast(ctx, OrdersAt(d, f.At))
		if err != nil {
			return nil, err
		}
		drains = append(drains, newDrain(d, &f, ramp, forecast))
	}
	w := &watcher{fleet: fleet, drill: d, guard: newGuard(d), tally: newTally(d, drains)}
	if w.bases, err = fleet.Adapters(ctx); err != nil {
		return nil, err
	}
	if d.Recorded == nil {
		if w.peaks, err = fleet.Peaks(ctx); err != nil {
			return nil, err
		}
	}
	err = w.readFeeds(ctx, all)
	w.began = time.Now()
	return w, err
}

// judgedAs returns the model whose expectations apply to a name. An adapter without its own has those of its base.
func (w *watcher) judgedAs(name string) string {
	if base := w.bases[name]; base != "" && !isExpected(w.drill, name) {
		return base
	}
	return name
}

// watch returns why the game day must stop, or nil once ctx is canceled.
func (w *watcher) watch(ctx context.Context) error {
	sighted := time.Now()
	for wakeup.Sleep(ctx, pollEvery) {
		_, err := w.poll(ctx)
		if err == nil {
			sighted = time.Now()
		}
		if harm := w.guard.harm(time.Since(w.began)); harm != "" {
			return fmt.Errorf("%w: %s", errHarm, harm)
		}
		if time.Since(sighted) >= blindFor {
			return fmt.Errorf("%w: %w", errBlind, err)
		}
	}
	return nil
}

// linger reads on while requests from before the end still end, because the slowest ones end last.
func (w *watcher) linger(ctx context.Context) {
	const quiet = 4 * time.Second
	ctx, cancel := context.WithTimeout(ctx, longestLinger)
	defer cancel()
	for last := time.Now(); time.Since(last) < quiet && wakeup.Sleep(ctx, pollEvery); {
		fresh, _ := w.poll(ctx) // after a failure, the next poll has the same records
		if slices.ContainsFunc(fresh, func(r request) bool { return r.Arrived < w.ended }) {
			last = time.Now()
		}
	}
}

// poll records the fleet's queues, and records and returns the requests that have ended since the last poll.
func (w *watcher) poll(ctx context.Context) (fresh []request, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	all, err := w.fleet.Regions(ctx)
	if err != nil {
		return nil, err
	}
	err = w.readFeeds(ctx, all)
	now := time.Since(w.began)
	for _, f := range w.feeds {
		for i := range f.fresh {
			r := &f.fresh[i]
			isClient := r.SpilledFrom == "" && !r.LowPriority && !strings.HasPrefix(r.ID, ProbeID)
			if isClient && requestrecords.IsInference(r) && requestrecords.Blame(r) != requestrecords.Client {
				fresh = append(fresh, requestOf(w.drill, r, w.judgedAs(r.Model), now))
			}
			if r.SpilledFrom == "" && r.Status == http.StatusMisdirectedRequest {
				w.guard.observeMisdirected(now, r)
			}
		}
	}
	w.guard.observe(now, fresh, all)
	w.tally.add(now, fresh, all)
	return fresh, err
}

// readFeeds reads every region that has reported since the start.
func (w *watcher) readFeeds(ctx context.Context, all []adminapi.Region) error {
	for _, r := range all {
		if !r.Stale && !slices.ContainsFunc(w.regions, func(known adminapi.Region) bool { return known.ID == r.ID }) {
			w.regions = append(w.regions, r)
			w.feeds = append(w.feeds, feed{})
		}
	}
	var g errgroup.Group
	for i, r := range w.regions {
		g.Go(func() error { return w.feeds[i].read(ctx, w.fleet, r.ID) })
	}
	return g.Wait()
}

// read asks for a short list, and for the longest if that does not reach back to the last one.
func (f *feed) read(ctx context.Context, fleet Fleet, region string) error {
	limit := min(requestrecords.MaxListed, 50+3*len(f.fresh))
	f.fresh = nil
	isSeen := func(r usage.Request) bool { return f.seen[idOf(&r)] }
	isCut := func(list []usage.Request) bool {
		return f.seen != nil && len(list) >= limit && !slices.ContainsFunc(list, isSeen)
	}
	list, err := fleet.Requests(ctx, region, limit)
	if limit < requestrecords.MaxListed && isCut(list) {
		limit = requestrecords.MaxListed
		list, err = fleet.Requests(ctx, region, limit)
	}
	if err != nil {
		return err
	}
	f.hasGaps = f.hasGaps || isCut(list)
	known := len(list) // what follows the oldest record that was seen is older than the last list
	seen := make(map[recordID]bool, len(list))
	for i := range list {
		seen[idOf(&list[i])] = true
		if isSeen(list[i]) {
			known = i
		}
	}
	if f.seen != nil { // the first list is of the past
		f.fresh = slices.DeleteFunc(list[:known], isSeen)
	}
	f.seen = seen
	return nil
}

func idOf(r *usage.Request) recordID { return recordID{r.Agent, r.ID, r.Time.UnixNano()} }
