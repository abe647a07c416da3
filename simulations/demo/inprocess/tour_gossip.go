package inprocess

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// The delay and packet loss added to gossip links. They model a badly degraded intercontinental
// path.
const (
	lossyDelay                  = 100 * time.Millisecond
	lossyDropRate core.Permille = 100
)

// lossyDuration is how long gossip stays impaired: eight times the age at which a status becomes
// stale. In those 16 s, three regions that each send two statuses per second to two directors send
// 192 in all.
const lossyDuration = 16 * time.Second

// minObservedLoss is the share of statuses, in permille, that must be lost to show that the
// impairment took effect. At 10% loss, the chance of losing less (fewer than 4 of 192 statuses) is
// 1 in 500,000. Without impairment no status is lost.
const minObservedLoss = 20

// statusCounter counts the region statuses that a director received by gossip, and infers missed
// ones from the gaps between them. A status is missed if it is lost, or delayed until the director
// has fetched a newer one by probing the agent.
type statusCounter struct {
	lastSent         map[core.RegionID]time.Time
	received, missed int
	oldest           time.Duration
}

// read samples the director's current view.
func (b *statusCounter) read(n *node.Node) {
	_, age := n.OldestStatus()
	b.oldest = max(b.oldest, age)
	for _, r := range n.Regions() {
		last, ok := b.lastSent[r.ID]
		b.lastSent[r.ID] = r.Said
		if gap := r.Said.Sub(last); ok && gap > 0 {
			b.received++
			b.missed += max(0, int((gap+core.StatusEvery/2)/core.StatusEvery)-1)
		}
	}
}

// finish counts the statuses missed between each region's last received status and now. Such a gap
// can be long: directors probe agents as often as agents publish, so once a probe has overtaken one
// delayed status, later probes can overtake all that follow.
func (b *statusCounter) finish(now time.Time) {
	for _, last := range b.lastSent {
		b.missed += max(0, int(min(now.Sub(last), lossyDuration)/core.StatusEvery)-1)
	}
}

// countStatuses samples every director until the context ends and returns the totals. It fails
// as soon as a director sees a region that is not ready.
func (w *World) countStatuses(period context.Context) (statusCounter, error) {
	var all statusCounter
	each := make([]statusCounter, layout.Directors)
	for d := range each {
		each[d].lastSent = map[core.RegionID]time.Time{}
	}
	for range wakeup.Every(period, client.PollEvery) {
		for d, n := range w.directors {
			each[d].read(n)
		}
		if err := w.checkReady(); err != nil {
			return all, err
		}
	}
	for _, b := range each {
		b.finish(time.Now())
		all.received, all.missed, all.oldest = all.received+b.received, all.missed+b.missed, max(all.oldest, b.oldest)
	}
	return all, nil
}

func (t *smokeTest) impairGossip(ctx context.Context) (string, error) {
	if err := t.w.Weather(lossyDelay, lossyDropRate); err != nil {
		return "", err
	}
	defer func() { _ = t.w.Weather(0, 0) }()
	var (
		counts  statusCounter
		streams atomic.Int64
	)
	g, ctx := errgroup.WithContext(ctx)
	period, over := context.WithTimeout(ctx, lossyDuration)
	defer over()
	g.Go(func() (err error) {
		counts, err = t.w.countStatuses(period)
		return err
	})
	for i, h := range client.Homes {
		g.Go(func() error {
			for period.Err() == nil {
				if err := t.check.Completion(ctx, t.l.RedirectURL(i%layout.Directors), client.Question{Model: "llama", Tokens: 50, From: h}, h.Nearest); err != nil {
					return err
				}
				streams.Add(1)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return "", err
	}
	if due := counts.received + counts.missed; counts.missed*int(core.Whole) < due*minObservedLoss {
		return "", fmt.Errorf("impairment had no effect: only %d of %d statuses were lost, want at least %d permille",
			counts.missed, due, minObservedLoss)
	}
	return fmt.Sprintf("no region withdrawn in %v; %d of %d statuses lost or late, maximum status age %v; %d streams completed",
		lossyDuration, counts.missed, counts.received+counts.missed, counts.oldest.Round(10*time.Millisecond), streams.Load()), nil
}
