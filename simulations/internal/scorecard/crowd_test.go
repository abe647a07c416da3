package scorecard

import (
	"flag"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/simulations/engine/hpa"
)

var (
	crowdSeed = flag.Uint64("crowd-seed", 1, "the seed of the crowds of agents")
	allCrowds = flag.Bool("all-crowds", false, "run every crowd of agents, and not only the first few")
)

// situations holds loads on which simpler rules have failed. gain is the least that holding back must multiply the agents' turns by.
var situations = []struct {
	name  string
	crowd Crowd
	gain  float64
}{
	{"nearly full", Crowd{Fill: 0.85, Chats: 0.2}, 0.97},
	{"two gateways", Crowd{Fill: 1.5, Gateways: 2, Chats: 0.2}, 1.5},
	{"light load", Crowd{Fill: 0.5, Chats: 0.2}, 0.97},
	{"just too full", Crowd{Fill: 1.125, Chats: 0.2}, 1.3},
	{"short chats", Crowd{Fill: 1.5, Chats: 0.2}, 1.5},
	{"twice the caches", Crowd{Fill: 2, Chats: 0.2}, 1.5},
	{"people who pause", Crowd{Fill: 1.3, People: 30}, 1.3},
	{"single documents", Crowd{Documents: 0.7, CacheTokens: 400_000}, 0},
	{"documents beside agents", Crowd{Fill: 1.3, Documents: 0.1}, 1.3},
	{"contexts near half a cache", Crowd{Fill: 1.5, CacheTokens: 260_000, Pods: 4}, 0.95},
	{"small caches", Crowd{Fill: 1.2, CacheTokens: 600_000, Pods: 4}, 1},
	{"conversations that end silently", Crowd{Fill: 1.3, Turns: 3}, 0.95},
	{"CPU offload", Crowd{Fill: 1.5, Offloads: true}, 0.9},
	{"short pauses", Crowd{Fill: 1.5, LongestPause: 10 * time.Second}, 1.3},
	{"a key beside a crowd", Crowd{Fill: 1.5, LoneAgents: 3}, 1.5},
	{"shared tools", Crowd{Fill: 1.1, Tools: 40_000}, 0.97},
	{"impatient clients", Crowd{Fill: 1.5, Timeout: time.Minute}, 1.5},
	{"a pod is removed", Crowd{Fill: 0.85, Pods: 3, Event: PodRemoved}, 1.3},
	{"a pod is added", Crowd{Fill: 0.85, Pods: 3, Event: PodAdded}, 0.97},
	{"a pod is slow", Crowd{Fill: 0.7, Pods: 3, Event: PodSlow}, 0.95},
	{"a pod freezes", Crowd{Fill: 0.85, Pods: 3, Event: PodFreezes}, 1.3},
}

func TestScorecardOfConversations(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates long loads")
	chosen := situations[:2]
	if *allCrowds {
		chosen = situations
	}
	for _, s := range chosen {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.crowd.Seed = *crowdSeed
			plain, _ := s.crowd.Play(conversations.Spill)
			holding, longest := s.crowd.Play(conversations.Wait)
			if longest > 5*time.Minute {
				t.Errorf("a request has waited %v for room", longest)
			}
			for _, kind := range slices.Sorted(maps.Keys(plain)) {
				before, after := plain[kind], holding[kind]
				t.Logf("%s, %s: %.2f to %.2f a second, hits %.2f to %.2f, median %.1f to %.1f s, p99 %.0f to %.0f s, %d to %d failures",
					s.name, kind, before.PerSecond, after.PerSecond, before.HitRate, after.HitRate,
					before.Median.Seconds(), after.Median.Seconds(), before.P99.Seconds(), after.P99.Seconds(), before.Failures, after.Failures)
				least := 0.97
				if kind == agentUser {
					least = s.gain
				}
				isShort := kind == chatUser || kind == personUser
				switch {
				case after.PerSecond < least*before.PerSecond:
					t.Errorf("%s get under %.2f times as much", kind, least)
				case isShort && after.Median > 2*time.Second:
					t.Errorf("%s wait too long", kind)
				case kind == loneUser && after.P99 > before.P99*3/2:
					t.Errorf("%s wait behind the crowd", kind)
				case s.crowd.Timeout == 0 && s.crowd.Event != PodFreezes && after.Failures > 0:
					t.Errorf("%s fail", kind)
				}
			}
		})
	}
}

func TestScorecardOfADayOfAgents(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates a long load")
	const night = 5 * time.Minute
	day := time.Hour
	if *allCrowds {
		day = 4 * time.Hour
	}
	r := Crowd{Seed: *crowdSeed, Fill: 2, Gateways: 2}.begin(conversations.Spill)
	most := float64(r.agents)
	r.repeat(time.Second, func() {
		r.agents = int(most * (0.6 - 0.4*math.Cos(2*math.Pi*float64(r.clock.Now())/float64(day))))
		if r.clock.Now() > day {
			r.agents = 0
		}
	})
	replicas := slices.Compact(r.autoscale(day + night)[crowdWarmUp/hpa.SyncEvery:])
	hits := r.experience(agentUser, day).HitRate
	t.Logf("hit rate %.2f with %v pods", hits, replicas)
	reversals := 0
	for i := 2; i < len(replicas); i++ {
		if (replicas[i]-replicas[i-1])*(replicas[i-1]-replicas[i-2]) < 0 {
			reversals++
		}
	}
	const inUse = 2 * 0.001 // each gateway's demand for five minutes after its last request
	// The agents' contexts fill four caches at noon.
	if hits < 0.85 || reversals > 3 || slices.Max(replicas) > 7 || r.demand() > inUse {
		t.Errorf("%d reversals, and a demand of %.3f pods at night", reversals, r.demand())
	}
}

func TestScorecardOfALostRegionsAgents(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates long loads")
	const window = 10 * time.Minute
	var before, after float64
	for draw := range uint64(4) {
		r := Crowd{Seed: *crowdSeed + draw<<32, Fill: 0.75}.begin(conversations.Wait)
		measure := func() float64 {
			r.outcomes = nil
			r.pass(window)
			return r.experience(agentUser, window).PerSecond
		}
		r.pass(window / 2)
		before += measure()
		arriving := r.agents / 2
		r.agents = math.MaxInt
		for range arriving {
			r.addAgent(agentUser, 20*time.Second)
		}
		after += measure()
	}
	t.Logf("%.2f times the turns a second", after/before)
	if after < 0.9*before {
		t.Error("half as many agents again slow the pods down")
	}
}
