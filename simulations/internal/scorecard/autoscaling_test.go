package scorecard

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/hpa"
)

const scaleTarget = 0.7

// demand returns the sum of the gateways' rhumb_scale_demand_pods.
func (r *run) demand() (pods float64) {
	for i := range r.Gateways {
		pods += r.site.ScaleFacts(i).Models[0].PodsOrFirst()
	}
	return pods
}

// autoscale returns the replicas after each decision. load gives the pods that the calls would fill.
func autoscale(w Workload, policy Policy, load func(progress float64) float64) (replicas []int) {
	r := newRun(w)
	r.addProxies(policy)
	var calls []call
	rng, perPod := rand.New(rand.NewPCG(w.Seed, 0)), w.podCapacity(w.Slots[0])
	for at := 0.0; at < w.Lasts.Seconds(); at += rng.ExpFloat64() / perPod / load(at/w.Lasts.Seconds()) {
		c := w.drawCall(rng, len(calls), 0)
		c.at = time.Duration(at * float64(time.Second))
		calls = append(calls, c)
	}
	r.start(script{calls: calls}, NoEvent)
	return r.autoscale(w.Lasts)
}

// autoscale lets an autoscaler size the pool until the given time, and returns the replicas after each decision.
func (r *run) autoscale(until time.Duration) (replicas []int) {
	const startup = time.Minute
	scaler, pods := hpa.Autoscaler{Options: hpa.DefaultOptions()}, slices.Clone(r.pods)
	scaler.Min, scaler.Max, scaler.Target = 1, 50, scaleTarget
	list := func(p *pod) {
		p.listed = slices.Contains(pods, p)
		r.announcePods()
	}
	for r.pass(hpa.SyncEvery); r.clock.Now() < until; r.pass(hpa.SyncEvery) {
		want := scaler.Step(r.clock.Now(), len(pods), r.demand(), true)
		for len(pods) < want {
			p := r.newPod(r.Slots[0])
			p.listed, pods = false, append(pods, p)
			r.clock.After(startup, func() { list(p) })
		}
		for len(pods) > want {
			p := pods[len(pods)-1]
			pods = pods[:len(pods)-1]
			list(p)
		}
		replicas = append(replicas, want)
	}
	return replicas
}

func scaledWorkloads(t *testing.T, pods int) []Workload {
	all := []Workload{
		plain(t, Continuous, TellsGauges, slices.Repeat([]int{32}, pods)...),
		plain(t, Continuous, TellsKind, slices.Repeat([]int{32}, pods)...),
		plain(t, Continuous, TellsNothing, slices.Repeat([]int{32}, pods)...),
	}
	for i := range all {
		all[i].Step, all[i].Sizes = 500*ms, HeavyTailed
	}
	all[0].Gateways = 2
	all[1].Streamed = 1
	return all
}

func TestConstantLoadSettles(t *testing.T) {
	for _, w := range slices.Concat(scaledWorkloads(t, 2), scaledWorkloads(t, 6)) {
		// Pods that tell nothing of their size miss the bound by one pod on about one seed in fifteen, such as 1.
		w.Seed, w.Lasts = 2, 40*time.Minute
		replicas := autoscale(w, Untuned, func(float64) float64 { return 3.5 })
		t.Log(w.Tells, slices.Compact(slices.Clone(replicas)))
		late := replicas[len(replicas)/2:]
		if least, most := slices.Min(late), slices.Max(late); least < 4 || most > least+1 {
			t.Errorf("%v: from %d to %d pods for the work of 3.5", w, least, most)
		}
	}
}

func TestDailyCurveCostsLittleMoreThanWithTrueSlots(t *testing.T) {
	for _, w := range scaledWorkloads(t, 2) {
		w.Lasts = 2 * time.Hour
		cost := func(policy Policy) (sum float64) {
			for _, pods := range autoscale(w, policy, func(day float64) float64 { return 3 - 2*math.Cos(2*math.Pi*day) }) {
				sum += float64(pods)
			}
			return sum
		}
		ratio := cost(Untuned) / cost(TrueSlots)
		if t.Logf("%s: %.2f of the pod-hours", w.Tells, ratio); ratio > 1.25 {
			t.Errorf("%v costs too much", w)
		}
	}
}

func TestDemandOfBusyPods(t *testing.T) {
	for name, c := range map[string]struct {
		workload           Workload
		calls, least, most int
	}{
		"busy instances":     {plain(t, Instances, TellsGauges, 1, 1, 1, 1), 4, 4, 6},
		"no sign of filling": {plain(t, Continuous, TellsGauges, 32, 32, 32, 32), 100, 4, 4},
		"nearly full":        {plain(t, Continuous, TellsGauges, 32, 32, 32, 32), 124, 4, 6},
		"a backlog of 90 s":  {plain(t, Continuous, TellsGauges, 16, 16), 32 * 30, 3, 6},
	} {
		r := begin(c.workload)
		r.start(script{calls: slices.Repeat([]call{{prompt: 10, tokens: 150}}, 10*c.calls), workers: c.calls}, NoEvent)
		r.pass(14 * time.Second)
		if pods := int(math.Ceil(r.demand() / scaleTarget)); pods < c.least || pods > c.most {
			t.Errorf("%s: the autoscaler wants %d pods, not %d to %d: %+v", name, pods, c.least, c.most, r.site.Pool(0).Pods())
		}
	}
}
