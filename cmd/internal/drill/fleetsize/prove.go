package fleetsize

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
	"github.com/rhumb-lb/rhumb/simulations"
)

// howToProve returns the steps that the operator can take to turn the model's unproven verdict into a definite one.
// lacksCacheProof means that the pods' caches have not been shown to be large enough.
func (m *model) howToProve(f finding, lacksCacheProof bool) (steps []drillverdict.Advice) {
	add := func(format string) {
		steps = append(steps, drillverdict.Advice{Text: fmt.Sprintf(format, mark.Name(m.name))})
	}
	switch {
	case len(m.peak.Unproven) > 0:
		for _, tested := range slices.Concat([]*model{m}, m.neighbors) {
			if len(tested.peak.Unproven) > 0 {
				steps = append(steps, tested.howToMeasure())
			}
		}
	case f.isClose():
		add("The result for %s is too close to call. Add the pods that --size asks for.")
	case !lacksCacheProof:
		add("A simulation cannot decide for %s. Run this drill as a game day, with --target, while the fleet is busy.")
	}
	if lacksCacheProof {
		add("The caches of %s have not proven enough room. " + regionloss.HowToProveCaches + " Then export again.")
	}
	return steps
}

// howToMeasure returns advice on how to fill the model's unproven pods, so that they show their capacity, without evicting
// users' conversations from the caches. That is a load test if one is safe, and otherwise a game day.
func (m *model) howToMeasure() drillverdict.Advice {
	command, obstacle := regionloss.LoadTest{
		Model: string(m.name), Prompt: meanOf(m.drill.Load[0].Prompt), Cached: int(m.peak.CachedPrompt), Output: meanOf(m.drill.Load[0].Answer),
		HasConversations: m.peak.ContextTokens > 0, Slots: m.mostUnprovenSlots(),
	}.Command()
	if obstacle != "" {
		return drillverdict.Advice{Text: "Run this drill as a game day, with --target, while the fleet is busy, and export again. " + obstacle}
	}
	if len(m.peak.Unproven) < len(m.drill.World.Regions) {
		for _, region := range m.peak.Unproven {
			command = append(command, "--region", region)
		}
	}
	return drillverdict.Advice{
		Text: fmt.Sprintf("Fill the pods of %s with a load test at a quiet time, and export again. "+
			"For a model without chat, replace the numbers of tokens by --body FILE.", mark.Name(m.name)),
		Commands: []string{shell.Command(command...)},
	}
}

func meanOf(l simulations.Lengths) int { return int(l.Median * math.Exp(l.Sigma*l.Sigma/2)) }

// mostUnprovenSlots returns the total slots of the largest region among those whose pods are unproven. A load test with long
// prompts is limited to twice that many requests.
func (m *model) mostUnprovenSlots() (most int) {
	for i, region := range m.drill.World.Regions {
		if slices.Contains(m.peak.Unproven, m.regionName(i)) {
			most = max(most, m.present[i]*region.Models[0].Slots)
		}
	}
	return most
}
