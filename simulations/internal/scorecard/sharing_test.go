package scorecard

import (
	"slices"
	"testing"
	"time"
)

// sharing returns a workload of streams that share text, on eight pods whose memory runs out before their slots.
func sharing(t *testing.T, sizes Sizes) Workload {
	w := plain(t, Continuous, TellsGauges, slices.Repeat([]int{64}, 8)...)
	w.Sizes = sizes
	w.SharedTokens = 16_000
	w.Tokens = 150
	w.Streamed = 1
	w.Load = 0.7
	w.Lasts = 100 * time.Second
	return w
}

func meanDuration(w Workload, policy Policy) float64 {
	return simulate(w, policy).classes()[allOfJob].mean().Seconds()
}

// The caches start empty under the full load, and the gateways do not know the pods' size yet. Where the first texts land
// decides much of a run, so several seeds count together.
func TestSharedTextKeepsUpWithTheBestOtherRule(t *testing.T) {
	overSeeds := func(w Workload, policy Policy) (sum float64) {
		seeds := uint64(3)
		if w.Sizes == Documents {
			seeds = 6 // one seed's ratio ranges from 0.95 to 1.2
		}
		for w.Seed = 1; w.Seed <= seeds; w.Seed++ {
			sum += meanDuration(w, policy)
		}
		return sum
	}
	for sizes, rule := range map[Sizes]Policy{Agents: LLMDRule, Documents: LLMDRule, HotPrefix: LeastConnections} {
		w := sharing(t, sizes)
		best := overSeeds(w, rule)
		for _, w.Gateways = range []int{1, 2, 4} {
			ratio := overSeeds(w, Untuned) / best
			t.Logf("%s, %d gateways: calls take %.2f times as long as with %s", sizes, w.Gateways, ratio, rule)
			if ratio > maxRatio {
				t.Errorf("that is over %v", maxRatio)
			}
		}
	}
}

func TestNewPodGetsItsShareOfSharedText(t *testing.T) {
	for _, sizes := range []Sizes{Agents, Documents, HotPrefix} {
		w := sharing(t, sizes)
		w.Slots = w.Slots[:4]
		w.Event = PodAdded
		w.Load = 0.5
		w.Lasts = 200 * time.Second
		r := simulate(w, Untuned)
		// An even share of the last two thirds would be a sixth.
		if share := float64(r.pods[3].Counters().Generated) / float64(r.work()); share < 0.1 {
			t.Errorf("%s: the new pod did %.0f%% of the work", sizes, 100*share)
		}
	}
}

func TestHotPrefixIsSpreadAtLightLoad(t *testing.T) {
	w := sharing(t, HotPrefix)
	w.Load = 0.1
	for _, w.Streamed = range []float64{0, 1} {
		if ratio := meanDuration(w, Untuned) / meanDuration(w, LeastConnections); ratio > 1.1 {
			t.Errorf("%v: calls take %.2f times as long as with least connections", w, ratio)
		}
	}
}

func TestFullPodsKeepTheirDocumentsAndServeOtherKeys(t *testing.T) {
	w := sharing(t, Documents)
	w.Slots = []int{16, 16, 16, 16}
	w.KVPerSlot = 16_000
	w.Arrivals = Workers
	w.Load = 1.2
	w.Clients = TwoKeys
	best := meanDuration(w, LLMDRule)
	for _, policy := range []Policy{Untuned, TrueSlots} {
		got := simulate(w, policy).classes()
		if ratio := got[allOfJob].mean().Seconds() / best; ratio > 1.1 || got[chatClass].meanFirst() > 3*time.Second {
			t.Errorf("%s: calls take %.2f times as long as with %s, and chats start after %v", policy, ratio, LLMDRule, got[chatClass].meanFirst())
		}
	}
}

func TestTrueSlotsDoNotHoldABurstForARestartedPod(t *testing.T) {
	took := map[Policy]time.Duration{}
	for _, policy := range []Policy{Untuned, TrueSlots} {
		w := plain(t, Continuous, TellsGauges, 16)
		w.Event = PodAdded
		r := beginWith(w, policy)
		r.apply(PodAdded)
		r.send(16, call{prompt: 50, tokens: 500})
		took[policy] = r.finish()[allOfJob].mean()
	}
	if took[TrueSlots] > took[Untuned]+slack {
		t.Errorf("calls take %v", took)
	}
}

func TestCacheMissesEjectNoPod(t *testing.T) {
	w := sharing(t, Agents)
	w.Load = 0.9
	for _, w.Cache = range []Cache{CacheReported, CacheUnreported} {
		r := begin(w)
		r.repeat(time.Second, func() {
			if pods := r.site.Pool(0).Models(r.clock.Time(), nil)[0].Pods; pods.Ejected > 0 {
				t.Fatalf("cache %v: %+v after %v", w.Cache, pods, r.clock.Now())
			}
		})
		r.play(r.pass)
	}
}

func TestDocumentsLeaveASlowPodThatShowsNothing(t *testing.T) {
	w := plain(t, Continuous, TellsConfig, 256, 256)
	w.KVPerSlot = 400
	w.Sizes = Documents
	w.SharedTokens = 12_800
	w.Cache = NoCache
	w.Event = HalfSlow
	w.Load = 0.65
	if ratio := meanDuration(w, Untuned) / meanDuration(w, LeastConnections); ratio > slowestRatio {
		t.Errorf("calls take %.2f times as long as with least connections", ratio)
	}
}
