package client

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// stablePolls is the number of consecutive polls (one second of polling) that must avoid the failed
// region before a failover counts as complete. A single poll could avoid it by chance.
const stablePolls = 20

// Victim is the region in which faults are injected. It is the region nearest to London, where the
// observed clients are. Heir is the fallback region, to which those clients should fail over.
const (
	Victim = "eu-west"
	Heir   = "us-east"
)

// Measurement is how long one director kept routing to a failed region.
type Measurement struct {
	By    string // director and routing method, such as "ns1 DNS"
	After time.Duration
}

// lookup is one way to find a client's region: by DNS or by redirect, at one director.
type lookup struct {
	by      string
	resolve func(context.Context) (core.RegionID, error)
}

func (c *Client) lookups() []lookup {
	var out []lookup
	for d := range layout.Directors {
		name := layout.DirectorName(d)
		out = append(out,
			lookup{name + " DNS", func(ctx context.Context) (core.RegionID, error) {
				return c.Ask(ctx, d, false, layout.Zone, Homes[0])
			}},
			lookup{name + " redirect", func(ctx context.Context) (core.RegionID, error) { return c.Redirected(ctx, d, Homes[0]) }})
	}
	return out
}

// Failover waits until directors route to [Victim] and injects a fault. It measures, per director
// and for both DNS and redirects, the time to the first of 20 consecutive polls that return a
// fallback region instead.
//
// It polls directors directly, so it measures failure detection alone ("rhumb demo
// --failover"). For the impact on clients, which includes DNS caching and spillover, see
// FailoverTimes in package liverun ("rhumb drill failover").
func (c *Client) Failover(ctx context.Context, inject func() error, fallbacks ...core.RegionID) ([]Measurement, error) {
	lookups := c.lookups()
	if err := waitForVictim(ctx, lookups); err != nil {
		return nil, fmt.Errorf("before the fault: %w", err)
	}
	at := time.Now()
	if err := inject(); err != nil {
		return nil, err
	}
	out := make([]Measurement, len(lookups))
	g, ctx := errgroup.WithContext(ctx)
	for i, x := range lookups {
		g.Go(func() error {
			after, err := waitForFailover(ctx, at, x.resolve, fallbacks)
			if err != nil {
				return fmt.Errorf("%s: %w", x.by, err)
			}
			out[i] = Measurement{x.by, after}
			return nil
		})
	}
	return out, g.Wait()
}

// waitForVictim waits until every lookup returns Victim. One check is not enough, because a stalled
// machine makes directors route around a healthy region for a moment.
func waitForVictim(ctx context.Context, lookups []lookup) error {
	return Until(ctx, func() error {
		for _, x := range lookups {
			got, err := x.resolve(ctx)
			if err != nil {
				return err
			}
			if got != Victim {
				return fmt.Errorf("%s returned %s, want %s", x.by, got, Victim)
			}
		}
		return nil
	})
}

// waitForFailover polls until stablePolls consecutive answers avoid Victim. It returns the time of
// the first of those answers, relative to at. A failed lookup or an unexpected region is an error,
// because directors must keep answering during a failover.
func waitForFailover(ctx context.Context, at time.Time, resolve func(context.Context) (core.RegionID, error), fallbacks []core.RegionID) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	var first time.Time
	without := 0
	for range wakeup.Every(ctx, PollEvery) {
		polledAt := time.Now()
		switch got, err := resolve(ctx); {
		case err != nil:
			return 0, err
		case got == Victim:
			without = 0
		case !slices.Contains(fallbacks, got):
			return 0, fmt.Errorf("failed over to %s from %s, want one of %v", got, Victim, fallbacks)
		default:
			if without == 0 {
				first = polledAt
			}
			without++
		}
		if without == stablePolls {
			return first.Sub(at), nil
		}
	}
	return 0, fmt.Errorf("still routing to %s: %w", Victim, context.Cause(ctx))
}

// OutOfStep sleeps for a random fraction of a second, so that successive faults fall at different
// points of the interval at which agents publish their status.
func OutOfStep(ctx context.Context) error {
	Pause(ctx, rand.N(time.Second))
	return ctx.Err()
}

// Losses is a list of region failure scenarios. Each Run returns the measurements of one
// run.
type Losses []struct {
	Name string
	Run  func(context.Context) ([]Measurement, error)
}

// Table runs every scenario runs times and prints the minimum, median and maximum
// failover time.
func (all Losses) Table(ctx context.Context, runs int, out io.Writer) error {
	took := map[string][]time.Duration{}
	for run := range runs {
		for _, x := range all {
			got, err := x.Run(ctx)
			if err != nil {
				return fmt.Errorf("run %d, %s: %w", run+1, x.Name, err)
			}
			for _, m := range got {
				key := x.Name + ", " + m.By
				took[key] = append(took[key], m.After)
			}
		}
		_, _ = fmt.Fprintf(out, "run %d of %d done\n", run+1, runs)
	}
	_, _ = fmt.Fprintf(out, "\nseconds from the fault to the first of %d consecutive polls, %v apart, that avoid the region\n%-38s %6s %6s %6s  (%d runs)\n",
		stablePolls, PollEvery, "", "min", "median", "max", runs)
	for _, k := range slices.Sorted(maps.Keys(took)) {
		v := took[k]
		slices.Sort(v)
		_, _ = fmt.Fprintf(out, "%-38s %6.2f %6.2f %6.2f\n", k, v[0].Seconds(), v[len(v)/2].Seconds(), v[len(v)-1].Seconds())
	}
	return nil
}
