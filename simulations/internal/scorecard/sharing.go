package scorecard

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// agentTurns is the length of an agent's conversation.
const agentTurns = 16

// sharesText reports whether most of each prompt repeats an earlier one.
func (s Sizes) sharesText() bool { return s == Agents || s == Documents || s == HotPrefix }

// drawSharing turns some of the workloads that generate text into ones that share it.
func (w *Workload) drawSharing(rng *rand.Rand) {
	if !w.Engine.generates() || w.Trace != nil || rng.IntN(5) >= 2 {
		return
	}
	w.Sizes = oneOf(rng, Agents, Documents, HotPrefix)
	w.SharedTokens = min(oneOf(rng, 1000, 4000, 16_000), w.kv(slices.Min(w.Slots))/4)
	w.Cache = oneOf(rng, CacheReported, CacheReported, CacheReported, CacheUnreported, CacheUnreported, CacheUnreported, NoCache)
	w.Gateways = oneOf(rng, 1, 2, 4)
	if len(w.Slots) > 1 && w.Event == NoEvent && rng.IntN(4) == 0 {
		w.Event = HalfSlow
	}
}

// textsThatFit returns how many texts of the usual shared size fill the caches of all pods.
func (w Workload) textsThatFit() int {
	tokens := 0
	for _, slots := range w.Slots {
		tokens += w.kv(slots) * w.replicas()
	}
	return tokens / w.SharedTokens
}

// agents returns how many agents work at once. At full load they fill either the caches or the slots.
func (w Workload) agents() int {
	return max(1, int(w.Load*float64(min(w.textsThatFit(), w.totalSlots()))))
}

// shareText gives the call numbered i its shared text, and returns the tokens of its whole prompt.
func (w Workload) shareText(rng *rand.Rand, i int, c *call) (prompt int) {
	if w.Sizes == Agents {
		return w.takeTurn(rng, i, c)
	}
	const maxPerPod = 16 // so that a run asks about each document several times
	c.document = 1
	if w.Sizes == Documents {
		c.document += uint64(rng.IntN(min(w.textsThatFit()/2, maxPerPod*len(w.Slots))))
	}
	c.shared = w.SharedTokens
	return c.shared + 20 + rng.IntN(w.SharedTokens/5)
}

// takeTurn makes the call numbered i an agent's turn. All agents have the same instructions.
func (w Workload) takeTurn(rng *rand.Rand, i int, c *call) (prompt int) {
	agents := w.agents()
	agent := i % agents
	turn := i/agents + agent
	perTurn := w.SharedTokens / agentTurns
	c.model = agent % w.Models
	c.document = 1
	c.shared = w.SharedTokens / 4
	c.conversation = uint64(1 + agent + turn/agentTurns*agents)
	c.history = w.SharedTokens/2 + turn%agentTurns*perTurn
	c.pause = time.Duration(rng.ExpFloat64() * float64(w.Step) * float64(w.Tokens) / 2)
	return c.shared + c.history + perTurn
}

// texts names the parts of the call's prompt that other prompts may have.
func (c call) texts() (prefixes []gpu.Prefix, conversation uint64) {
	const documents, conversations = 1 << 62, 1 << 63
	if c.shared > 0 {
		prefixes = append(prefixes, gpu.Prefix{Name: documents + c.document, Tokens: c.shared})
	}
	if c.conversation != 0 {
		conversation = conversations + c.conversation
		prefixes = append(prefixes, gpu.Prefix{Name: conversation, Tokens: c.shared + c.history})
	}
	return prefixes, conversation
}

// sequence returns the call as a pod sees it.
func (c call) sequence(done func()) *gpu.Sequence {
	s := &gpu.Sequence{Model: modelName(c.model), Prompt: c.prompt, Answer: c.tokens, First: func() {}, Done: done}
	s.Begins, s.Talk = c.texts()
	return s
}
