package loadtest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// lasting is how many readings in a row must show a problem that may pass by itself.
	lasting = 3
	// toleratedFailures is how many of the test's own requests may fail, besides one in a hundred.
	toleratedFailures = 2
	// oneError is a little more than one failed request adds to a rate that is averaged over five seconds.
	oneError = 0.3
)

// guard decides whether a test must stop. It watches every region of the model, because requests spill over. It does no I/O.
type guard struct {
	tested   []string
	maxDelay time.Duration
	// before holds the figures from before the test. firstToken stands in where they include no user's request.
	before     map[string]*adminapi.Model
	firstToken time.Duration
	// hasUsers is set once a request that is not of low priority has been seen.
	hasUsers bool
	// lateFor and unmarkedFor count readings in a row.
	lateFor     map[string]int
	unmarkedFor int
}

func newGuard(p *Plan, before map[string]*adminapi.Model, firstToken time.Duration) *guard {
	g := &guard{tested: p.Regions, maxDelay: p.MaxDelay, before: before, firstToken: firstToken, lateFor: map[string]int{}}
	for _, m := range before {
		g.hasUsers = g.hasUsers || usersOf(m) > 0
	}
	return g
}

// usersOf returns the running and queued requests that are not of low priority.
func usersOf(m *adminapi.Model) int {
	return int(m.InFlight) + int(m.Queued) - int(m.LowInFlight) - int(m.LowQueued)
}

// check returns the reason to stop, if there is one.
func (g *guard) check(models map[string]*adminapi.Model, own tally, clients int) error {
	if own.failed > toleratedFailures+own.served/100 {
		return fmt.Errorf("%d of its own requests failed, the last with: %w", own.failed, own.lastError)
	}
	for _, region := range g.tested {
		if m := models[region]; m == nil || m.Pods == 0 {
			return fmt.Errorf("%s no longer reports a pod for the model", mark.Name(region))
		}
	}
	if err := g.checkPriority(models, clients); err != nil {
		return err
	}
	for _, region := range slices.Sorted(maps.Keys(models)) {
		if err := g.checkUsers(region, models[region], own); err != nil {
			return err
		}
	}
	return nil
}

// checkPriority makes sure that the test's requests are known for what they are. Otherwise they would become the peak.
func (g *guard) checkPriority(models map[string]*adminapi.Model, clients int) error {
	const fewest = 4
	var all, low int
	for _, m := range models {
		all += int(m.InFlight + m.Queued)
		low += int(m.LowInFlight + m.LowQueued)
	}
	g.unmarkedFor++
	if low > 0 || clients < fewest || all < clients/2 {
		g.unmarkedFor = 0
	}
	if g.unmarkedFor > lasting {
		return errors.New("its requests are not reported as low priority; upgrade the fleet, and keep agent.limits.low_share below 1")
	}
	return nil
}

func (g *guard) checkUsers(region string, m *adminapi.Model, own tally) error {
	var before adminapi.Model
	if known := g.before[region]; known != nil {
		before = *known
	}
	ownErrors := oneError * float64(own.failed+own.repeated)
	if m.Errors > 2*before.Errors+max(oneError, before.Rate/100)+ownErrors {
		return fmt.Errorf("%.1f requests a second failed in %s, and %.1f before the test", m.Errors, mark.Name(region), before.Errors)
	}
	usual := max(millis(before.ClientTTFT), g.firstToken)
	expected := max(millis(m.ClientTTFT), millis(m.Wait))
	g.hasUsers = g.hasUsers || usersOf(m) > 0
	g.lateFor[region]++
	if usersOf(m) <= 0 || expected <= usual+max(g.maxDelay, usual) {
		g.lateFor[region] = 0
	}
	if g.lateFor[region] >= lasting {
		return fmt.Errorf("users in %s waited %v for their first token, and %v before the test; try at a quieter time, or raise --max-delay",
			mark.Name(region), expected.Round(time.Millisecond), usual.Round(time.Millisecond))
	}
	return nil
}

func millis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }
