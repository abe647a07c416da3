package loadtest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// pods stands for a region whose agent proves as many slots as have run, and knows the limit once it is exceeded.
type pods struct {
	count, slots int
	// hidesLimit means that the limit never becomes known.
	hidesLimit bool
	proven     int
	isFull     bool
}

func (p *pods) under(clients int) *adminapi.Model {
	running := min(clients, p.slots)
	p.proven = max(p.proven, running)
	p.isFull = p.isFull || clients > p.slots && !p.hidesLimit
	m := &adminapi.Model{Pods: p.count, Concurrency: float64(p.proven), InFlight: uint32(clients)}
	if p.isFull {
		m.InFlight = uint32(running)
		m.Queued = uint32(clients - running)
	} else {
		m.Proven = &m.Concurrency
	}
	m.LowInFlight = m.InFlight
	m.LowQueued = m.Queued
	return m
}

// follow runs a course in virtual time, and returns it with the time that it took and the time that it used the reserve.
func follow(t *testing.T, o Options, region *pods, took time.Duration, hasUsers bool) (c *course, total, inReserve time.Duration) {
	t.Helper()
	o.Regions = []string{"eu"}
	start := time.Unix(0, 0)
	c = newCourse(start, &Plan{Options: o})
	for ; c.stage != finished; total += time.Second {
		c.step(start.Add(total), map[string]*adminapi.Model{"eu": region.under(c.lanes[0].clients)}, tally{took: took}, hasUsers)
		if c.usesReserve {
			inReserve += time.Second
		}
		if c.usesReserve && !region.isFull && !region.hidesLimit && o.MaxClients == 0 {
			t.Fatal("the reserve is taken before the slots are known")
		}
	}
	return c, total, inReserve
}

func TestPodsAreFilledSoonAndBarelyOverfilled(t *testing.T) {
	for _, region := range []*pods{{count: 1, slots: 1}, {count: 1, slots: 8}, {count: 4, slots: 1024}, {count: 100, slots: 25_600}} {
		c, total, _ := follow(t, Options{}, region, time.Second, true)
		clients := c.lanes[0].clients
		if !region.isFull || clients > region.slots+max(region.count, region.slots/growth) || total > 2*time.Minute {
			t.Errorf("%+v got %d clients in %v", region, clients, total)
		}
	}
}

func TestALimitThatStaysHiddenEndsTheTest(t *testing.T) {
	region := &pods{count: 1, slots: 8, hidesLimit: true}
	c, total, _ := follow(t, Options{}, region, time.Second, false)
	if clients := c.lanes[0].clients; clients > overfill*9 || total > 2*time.Minute {
		t.Errorf("%d clients in %v", clients, total)
	}
}

func TestMaxClientsHolds(t *testing.T) {
	if c, _, _ := follow(t, Options{MaxClients: 5}, &pods{count: 2, slots: 64}, time.Second, false); c.lanes[0].clients != 5 {
		t.Errorf("got %d clients", c.lanes[0].clients)
	}
}

func TestUsersKeepTheReserveOfPodsThatRarelyFreeASlot(t *testing.T) {
	for _, c := range []struct {
		took           time.Duration
		hasUsers, want bool
	}{{time.Second, true, true}, {time.Minute, true, false}, {time.Minute, false, true}} {
		if _, _, inReserve := follow(t, Options{}, &pods{count: 1, slots: 8}, c.took, c.hasUsers); inReserve > 0 != c.want {
			t.Errorf("%+v: the reserve was used for %v", c, inReserve)
		}
	}
}

func TestConversationsGrowWithTheProvenCache(t *testing.T) {
	start := time.Unix(0, 0)
	c := newCourse(start, &Plan{Options: Options{Caches: true, Regions: []string{"eu"}}})
	m := &adminapi.Model{Pods: 1, Caches: &adminapi.Caches{SizeKnown: true, Unproven: true, CacheTokens: 8_000_000, ProvenTokens: 90_000}}
	c.step(start, map[string]*adminapi.Model{"eu": m}, tally{}, false)
	talks := newConversations(1)
	talks.setLimit(c.lanes[0].conversations)
	for range 1000 {
		talks.next("m")
	}
	if c.stage != fillingCaches || len(talks.turns) != 24 {
		t.Errorf("%s with %d conversations", c.stage, len(talks.turns))
	}
	m.Caches.Unproven = false
	if c.step(start, map[string]*adminapi.Model{"eu": m}, tally{}, false); c.stage != fillingCaches {
		t.Error("the reported size ends the stage, although the proof still grows")
	}
	if c.step(start.Add(time.Minute), map[string]*adminapi.Model{"eu": m}, tally{}, false); c.stage != findingSlots {
		t.Errorf("still %s", c.stage)
	}
}

func TestGuard(t *testing.T) {
	calm := adminapi.Model{Pods: 1, InFlight: 10, LowInFlight: 8, ClientTTFT: 200, Rate: 5}
	for name, c := range map[string]struct {
		change func(*adminapi.Model)
		own    tally
		// want is part of the reason, and after is the reading that gives it.
		want  string
		after int
	}{
		"calm":                 {change: func(*adminapi.Model) {}},
		"a little slower":      {change: func(m *adminapi.Model) { m.ClientTTFT = 2100 }},
		"one user's error":     {change: func(m *adminapi.Model) { m.Errors = 0.2 }},
		"only its own wait":    {change: func(m *adminapi.Model) { m.InFlight, m.ClientTTFT = 8, 9000 }},
		"rare own failures":    {change: func(m *adminapi.Model) { m.Errors = 0.4 }, own: tally{served: 900, failed: 5}},
		"late users":           {change: func(m *adminapi.Model) { m.ClientTTFT = 2300 }, want: "users in `eu` waited 2.3s", after: lasting},
		"users in a queue":     {change: func(m *adminapi.Model) { m.Queued, m.Wait = 9, 5000 }, want: "waited 5s", after: lasting},
		"users' errors":        {change: func(m *adminapi.Model) { m.Errors = 0.4 }, want: "failed in `eu`", after: 1},
		"own failures":         {change: func(*adminapi.Model) {}, own: tally{failed: 3, lastError: errors.New("429")}, want: "429", after: 1},
		"no pods":              {change: func(m *adminapi.Model) { m.Pods = 0 }, want: "no longer reports", after: 1},
		"priority is unheeded": {change: func(m *adminapi.Model) { m.LowInFlight = 0 }, want: "low priority", after: lasting + 1},
	} {
		p := &Plan{Options: Options{Regions: []string{"eu"}, MaxDelay: 2 * time.Second}}
		g := newGuard(p, map[string]*adminapi.Model{"eu": &calm}, 100*time.Millisecond)
		now := calm
		c.change(&now)
		got, after := "", 0
		for reading := 1; reading <= 60 && got == ""; reading++ {
			if err := g.check(map[string]*adminapi.Model{"eu": &now}, c.own, 8); err != nil {
				got, after = err.Error(), reading
			}
		}
		if !strings.Contains(got, c.want) || after != c.after {
			t.Errorf("%s: got %q after %d readings, want %q after %d", name, got, after, c.want, c.after)
		}
	}
}
