package inprocess

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// podSlowdown is the factor by which pods are slowed before a fault. It raises the time per token
// from 20 ms to at least 200 ms, so that no response finishes before the fault is injected.
const podSlowdown = 10

// loadTokens is the length of each response in the load.
const loadTokens = 30

// load tracks a batch of requests to one region and their outcomes.
type load struct {
	test    *smokeTest
	site    *site
	started int64 // requests started on the pods before this batch
	arrived int64 // requests received by the gateway before this batch

	requests errgroup.Group
	sent     int64
	begun    atomic.Int64 // streams that have delivered an event
}

func (t *smokeTest) newLoad(s *site) *load {
	l := &load{test: t, site: s}
	l.started, l.arrived = l.onPods(), l.arrivals()
	return l
}

// onPods returns the number of the batch's requests that have reached a pod.
func (l *load) onPods() int64 {
	n := -l.started
	for _, p := range l.site.pods {
		n += p.Stats("llama").Started
	}
	return n
}

// arrivals returns the number of the batch's requests that have reached the gateway, as
// reported to the first director.
func (l *load) arrivals() int64 {
	for _, r := range l.test.w.directors[0].Regions() {
		if m := r.Model("llama"); r.ID == l.site.ID && m != nil {
			return int64(m.Arrivals) - l.arrived
		}
	}
	return 0
}

// send sends n more requests to the region.
func (l *load) send(ctx context.Context, n int, atOnce bool) {
	for range n {
		q := client.Question{Model: "llama", ID: fmt.Sprintf("load-%d", l.sent), Tokens: loadTokens, AtOnce: atOnce, From: client.Homes[0]}
		l.sent++
		l.requests.Go(func() error {
			got, err := l.test.client.Generate(ctx, l.test.l.GatewayURL(l.site.index), q, func() {
				if !atOnce {
					l.begun.Add(1)
				}
			})
			if err != nil {
				return fmt.Errorf("%s failed after %d events: %w", q.ID, got.Events, err)
			}
			return nil
		})
	}
}

// waitForCount waits until count reaches want. what describes the things counted.
func waitForCount(ctx context.Context, count func() int64, want int64, what string) error {
	return client.Until(ctx, func() error {
		if n := count(); n < want {
			return fmt.Errorf("only %d of %d %s", n, want, what)
		}
		return nil
	})
}

// fill sends 50 streaming and 50 unary requests such that every pod has a running stream and each
// of those streams has delivered an event. It first opens one more stream than two pods can hold,
// then fills the remaining slots with unary requests. The other requests queue at the gateway or
// spill over.
func (l *load) fill(ctx context.Context) error {
	const each, streams, slots = 50, (layout.PodsPerRegion-1)*podSlots + 1, layout.PodsPerRegion * podSlots
	l.send(ctx, streams, false)
	if err := waitForCount(ctx, l.onPods, streams, "requests reached a pod"); err != nil {
		return err
	}
	if err := waitForCount(ctx, l.begun.Load, streams, "streams started"); err != nil {
		return err
	}
	l.send(ctx, slots-streams, true)
	err := waitForCount(ctx, l.onPods, slots, "requests reached a pod")
	l.send(ctx, each-streams, false)
	l.send(ctx, each-(slots-streams), true)
	return errors.Join(err, waitForCount(ctx, l.arrivals, l.sent, "requests reached the gateway"))
}

func (t *smokeTest) crashPod(ctx context.Context) (string, error) {
	s := t.victim
	s.slowPods(podSlowdown)
	l := t.newLoad(s)
	err := l.fill(ctx)
	s.pods[0].Crash()
	s.slowPods(1)
	if err := errors.Join(err, l.requests.Wait(), t.w.Heal(ctx, client.Victim)); err != nil {
		return "", err
	}
	cut := 0
	for _, r := range s.pods[0].Requests() {
		if r.End == tritontest.Cut && !r.FirstByte.IsZero() {
			cut++
		}
	}
	if cut == 0 {
		return "", errors.New("the crash interrupted no stream")
	}
	return fmt.Sprintf("all %d requests completed; %d were resumed on another pod", l.sent, cut), t.waitRecoveredInUse(ctx)
}

// waitRecoveredInUse waits until all clients are routed to their nearest regions, and uses each region meanwhile. Directors
// avoid a region that was measured as slow, and only further requests correct that measurement.
func (t *smokeTest) waitRecoveredInUse(ctx context.Context) error {
	if err := t.w.Ready(ctx); err != nil {
		return err
	}
	for _, home := range client.Homes {
		s, err := t.w.site(string(home.Nearest))
		if err != nil {
			return err
		}
		g, waiting := errgroup.WithContext(ctx)
		var recovered atomic.Bool
		for range podSlots {
			g.Go(func() (err error) {
				for err == nil && !recovered.Load() {
					_, err = t.client.Generate(waiting, t.l.GatewayURL(s.index), client.Question{Model: "llama", Tokens: loadTokens, From: home}, nil)
				}
				return err
			})
		}
		g.Go(func() error {
			defer recovered.Store(true)
			return t.check.WaitNearest(waiting, home)
		})
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}
