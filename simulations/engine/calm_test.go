package engine

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

func TestAnswersHoldStillInABusyRegion(t *testing.T) {
	t.Parallel()
	checkAnswersHoldStill(t, "slots: 8", "fill: 0.6, answer: {median: 200, sigma: 0.4}")
}

func TestAnswersHoldStillInAnUntunedRegion(t *testing.T) {
	t.Parallel()
	checkAnswersHoldStill(t, "slots: 8, learn_slots: true", "fill: 0.6, streams: 0.7, answer: {median: 100, sigma: 1.3}")
}

func checkAnswersHoldStill(t *testing.T, model, load string) {
	t.Helper()
	d, err := simulations.Parse("busy.yaml", []byte(`
for: 9m
warm: 1m
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 3, `+model+`}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 3, `+model+`}]}
  directors: [{name: ns1, at: eu}]
clients: {places: [{at: GB, weight: 3}, {at: US, weight: 1}], prefixes: 200, resolvers: [{kind: public-ecs, share: 1}]}
load: [{prompt: {median: 200, sigma: 0.3}, `+load+`}]
`))
	if err != nil {
		t.Fatal(err)
	}
	var world *World
	var answers [16]core.RegionID
	var changes [len(answers)]int
	_, err = Watch(t.Context(), d, &Rhumb{}, Observer{
		Begin: func(w *World) { world = w },
		Planned: func(p Planning) {
			for i := range answers {
				network := core.Unit(netip.AddrFrom4([4]byte{10, 0, byte(i), 0}))
				drawn, _ := director.Draw(p.Table, "llama", core.Client{Cell: "GB", Unit: network})
				if drawn.Region != answers[i] && world.Now() > d.Warm && world.Now() < d.For {
					changes[i]++
				}
				answers[i] = drawn.Region
			}
		},
	})
	if err != nil || slices.Max(changes[:]) > 8 {
		t.Errorf("the networks' answers changed %v times in 8 minutes, want at most 8; error: %v", changes, err)
	}
}

func TestConnectHidesALostDirector(t *testing.T) {
	t.Parallel()
	d, err := drills.Load("director-loss")
	if err != nil {
		t.Fatal(err)
	}
	r, err := Watch(t.Context(), d, &Rhumb{Connect: true}, Observer{})
	if err != nil {
		t.Fatal(err)
	}
	if 100*r.Totals.Late > r.Totals.Requests {
		t.Errorf("%d of %d requests were late, want at most 1%%", r.Totals.Late, r.Totals.Requests)
	}
}

func TestResolversAvoidALostDirector(t *testing.T) {
	t.Parallel()
	d := parse(t, `
for: 40s
warm: 5s
clients: {places: [{at: GB}], resolvers: [{kind: public-ecs, share: 1}], sdk: {reuse: 0s}}
world:
  regions: [{name: eu, at: aws/eu-west-1}]
  directors: [{name: near, at: eu}, {name: far, at: aws/us-east-1}]
load: [{rate: 20, prompt: {median: 10}, answer: {median: 10}}]
timeline: [{at: 10s, do: lose-director, director: near, for: 10s}]
`)
	var world *World
	queries := map[[2]int]int{} // by period of 10 s and director
	_, err := Watch(t.Context(), d, &Rhumb{}, Observer{
		Begin:    func(w *World) { world = w },
		Answered: func(ns int, _ Question, _ Answer, _ bool) { queries[[2]int{int(world.Now().Seconds()) / 10, ns}]++ },
	})
	avoided := 3*queries[[2]int{1, 0}] < queries[[2]int{1, 1}]
	returned := queries[[2]int{3, 0}] > 3*queries[[2]int{3, 1}]
	if err != nil || !avoided || !returned {
		t.Errorf("queries by period and director: %v; error: %v", queries, err)
	}
}

func TestLongPromptsSpillOverWhileSlotsAreFree(t *testing.T) {
	t.Parallel()
	d, err := simulations.Parse("documents.yaml", []byte(`
for: 2m
warm: 30s
world:
  regions:
    - {name: small, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 256}]}
    - {name: large, at: aws/us-east-1, models: [{name: llama, pods: 8, slots: 256}]}
clients: {places: [{at: GB, weight: 1}, {at: US, weight: 1}]}
load: [{rate: 10, prompt: {median: 4000, sigma: 0.3}, answer: {median: 50, sigma: 0.3}}]
`))
	if err != nil {
		t.Fatal(err)
	}
	r, err := Watch(t.Context(), d, &Rhumb{}, Observer{})
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Totals; got.P99 > 1500*time.Millisecond || got.Forwarded == 0 || got.Overshoot > 0.5 {
		t.Errorf("got %+v, want spillover with free slots, and a p99 of at most 1.5 s", got)
	}
}
