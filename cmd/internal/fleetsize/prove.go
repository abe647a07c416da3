package fleetsize

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/answer"
	"github.com/rhumb-lb/rhumb/simulations"
)

// conversationPrompt is the length, in tokens, from which agents count a prompt as a conversation's context.
const conversationPrompt = 8000

// howToProve returns the steps that settle an unproven verdict.
func (m *model) howToProve(f finding, lacksCacheProof bool) (steps []answer.Advice) {
	add := func(format string) { steps = append(steps, answer.Advice{Text: fmt.Sprintf(format, m.name)}) }
	switch {
	case len(m.peak.Unproven) > 0:
		steps = append(steps, m.howToMeasure())
	case f.isClose:
		add("The result for %s is too close to call. Add the pods that --size asks for.")
	case !lacksCacheProof:
		add("A simulation cannot decide for %s. Run this drill as a game day, with --target, while the fleet is busy.")
	}
	if lacksCacheProof {
		add("The caches of %s have not proven enough room. Rhumb proves their size from the engines' hits as conversations fill them. " +
			"If you know how many tokens one pod keeps, set the model's cache_tokens in the agents' files, and export again.")
	}
	return steps
}

// howToMeasure returns a way to load the unproven pods that leaves the users' contexts in their caches.
func (m *model) howToMeasure() answer.Advice {
	prompt := meanOf(m.drill.Load[0].Prompt)
	output := meanOf(m.drill.Load[0].Answer)
	cached := min(prompt, int(m.peak.CachedPrompt))
	isLong := prompt >= conversationPrompt
	switch {
	case isLong && cached > prompt/2:
		clients := 2 * m.mostUnprovenSlots() // each test can double what the pods have proven
		return answer.HowToProveCached(string(m.name), m.peak.Unproven, prompt, cached, output, clients)
	case isLong && m.peak.ContextTokens > 0:
		return answer.Advice{Text: fmt.Sprintf("Run this drill as a game day, with --target, while the fleet is busy, and export again. "+
			"The engines of %s report few cached tokens or none, so a load test with such prompts would evict its conversations. "+
			"vLLM reports cached tokens only with --enable-prompt-tokens-details.", m.name)}
	default:
		return answer.HowToProve(string(m.name), m.peak.Unproven, prompt, output)
	}
}

func meanOf(l simulations.Lengths) int { return int(l.Median * math.Exp(l.Sigma*l.Sigma/2)) }

// mostUnprovenSlots returns the slots of the largest region whose pods may have more.
func (m *model) mostUnprovenSlots() (most int) {
	for i, region := range m.drill.World.Regions {
		if slices.Contains(m.peak.Unproven, m.regionName(i)) {
			most = max(most, m.present[i]*region.Models[0].Slots)
		}
	}
	return most
}
