package scorecard

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// mix returns a mixture that starts over 100 s, and lasts for six minutes.
func mix(t *testing.T, pods Workload, traffic ...Traffic) Mixture {
	slowtest.SkipSlow(t, "it simulates a long load in one goroutine")
	pods.Lasts = 6 * time.Minute
	return Mixture{Workload: pods, Traffic: traffic, Ramp: 100 * time.Second}
}

func codingAgents(users, shared int) Traffic {
	return Traffic{
		Name: agentUser, Streamed: true, Texts: 1, Shared: shared, First: 500, Answer: 200,
		Users: users, Turns: 40, Growth: 800, Pause: 10 * time.Second,
	}
}

// afterRamp returns a run without the calls that were sent while the traffic was starting.
func (m Mixture) afterRamp(policy Policy) *run {
	r := m.simulate(policy)
	r.outcomes = slices.DeleteFunc(r.outcomes, func(o outcome) bool { return o.at < m.Ramp+3*time.Second })
	return r
}

// expectRatio checks the agents' mean duration, relative to least connections, on three seeds.
func (m Mixture) expectRatio(t *testing.T, atMost float64) {
	t.Helper()
	for m.Seed = range uint64(3) {
		ours := m.afterRamp(Untuned).classes()[agentUser].mean()
		plain := m.afterRamp(LeastConnections).classes()[agentUser].mean()
		if ours.Seconds() > atMost*plain.Seconds() {
			t.Errorf("%v: a call takes %v, and %v with least connections", m, ours, plain)
		}
	}
}

// expectHits checks the share of the agents' prompt tokens that were cached, on three seeds.
func (m Mixture) expectHits(t *testing.T, atLeast float64) {
	t.Helper()
	for m.Seed = range uint64(3) {
		if hits := m.afterRamp(Untuned).experience(agentUser, m.Lasts).HitRate; hits < atLeast {
			t.Errorf("%v: %.0f%% of the tokens are cached", m, 100*hits)
		}
	}
}

func TestMixedAgentsUseAllPodsBesideChats(t *testing.T) {
	chats := Traffic{Name: chatUser, Streamed: true, First: 200, Answer: 30, PerSecond: 1}
	mix(t, gpuPods(4, gpu.DenseH100s, 320_000), codingAgents(24, 15_000), chats).expectRatio(t, 1)
}

func TestMixedAgentsEachKeepADesktop(t *testing.T) {
	for _, servers := range []int{2, 3} {
		agents := codingAgents(servers, 12_000)
		agents.Pause = 20 * time.Second
		mix(t, desktops(servers), agents).expectHits(t, 0.9)
	}
}

func TestMixedCallsFollowTheLoadWithoutACache(t *testing.T) {
	pods := gpuPods(4, gpu.DenseH100s, 320_000)
	pods.Cache = NoCache
	chats := Traffic{Name: chatUser, Streamed: true, First: 200, Answer: 30, PerSecond: 1}
	mix(t, pods, codingAgents(12, 15_000), chats).expectRatio(t, 1.03)
}

func TestMixedCachesFillInProportion(t *testing.T) {
	pods := gpuPods(2, gpu.H100s, 400_000)
	pods.LargerCaches = 4
	for _, shared := range []int{0, 5000} {
		agents := codingAgents(20, shared)
		agents.First = 55_000
		agents.Turns = 1000
		agents.Growth = 100
		for _, pods.Gateways = range []int{1, 2} {
			mix(t, pods, agents).expectHits(t, 0.95)
		}
	}
}

func TestMixedAgentsUseAllPodsBesideDocuments(t *testing.T) {
	documents := Traffic{Name: documentUser, Streamed: true, Texts: 24, Shared: 15_000, First: 200, Answer: 50, PerSecond: 2}
	mix(t, gpuPods(4, gpu.DenseH100s, 640_000), codingAgents(24, 15_000), documents).expectRatio(t, 1)
}

func TestMixedAgentsMoveToAnAddedPodThatGetsChats(t *testing.T) {
	pods := gpuPods(3, gpu.DenseH100s, 960_000)
	pods.Event = PodAdded
	agents := codingAgents(30, 15_000)
	agents.Turns = 1000
	m := mix(t, pods, agents, Traffic{Name: chatUser, Streamed: true, First: 200, Answer: 5, PerSecond: 1})
	for m.Seed = range uint64(3) {
		r := m.simulate(Untuned)
		// An even share of the last two thirds would be over a fifth.
		if share := float64(r.pods[2].Counters().Generated) / float64(r.work()); share < 0.15 {
			t.Errorf("seed %d: the new pod did %.0f%% of the work", m.Seed, 100*share)
		}
	}
}

func TestMixedLoneUserIsReadOnlyOnce(t *testing.T) {
	reader := Traffic{Name: agentUser, Streamed: true, Texts: 1, Shared: 25_000, First: 50, Answer: 200, Users: 1, Pause: 10 * time.Second}
	agent := codingAgents(1, 12_000)
	agent.Turns = 1000
	for _, user := range []Traffic{reader, agent} {
		for _, pods := range []Workload{desktops(3), gpuPods(3, gpu.DenseH100s, 320_000)} {
			m := mix(t, pods, user)
			for i, o := range m.simulate(Untuned).outcomes[1:] {
				if o.cached < user.Shared {
					t.Errorf("%v: call %d was read again", m, 2+i)
				}
			}
		}
	}
}

// Each copy delays a first token, so copies for one request in a hundred would set the p99.
func TestMixedDocumentsAreRarelyCopiedUnderSteadyLoad(t *testing.T) {
	pods := gpuPods(8, gpu.DenseH100s, 320_000)
	pods.Gateways = 2
	documents := Traffic{Name: documentUser, Streamed: true, Texts: 64, Shared: 20_000, First: 2000, Answer: 280, PerSecond: 5.7}
	m := mix(t, pods, documents)
	var calls, copies int
	for m.Seed = range uint64(3) {
		for _, o := range m.afterRamp(Untuned).outcomes {
			calls++
			if o.cached == 0 {
				copies++
			}
		}
	}
	if 200*copies > calls {
		t.Errorf("%d of %d calls read their document again", copies, calls)
	}
}
