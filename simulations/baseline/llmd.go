package baseline

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// These are the settings of llm-d's guide "optimized baseline".
const (
	llmdAffinity   = 0.8
	llmdMaxPenalty = 18 * time.Second
)

type llmdRule struct {
	rng     *rand.Rand
	pods    []*gpu.Distant
	sent    map[sentText]int     // tokens
	backlog map[*gpu.Distant]int // uncached tokens of the calls without output
}

// sentText is a named part of a prompt on one pod.
type sentText struct {
	pod  *gpu.Distant
	name uint64
}

// LLMDRule returns our reimplementation of the rule that llm-d publishes, not llm-d itself. It keeps the pods that were
// sent most of the prompt, unless they are far behind the others, and takes the one with the fewest tokens to read. It
// forgets no prompt. One picker serves all gateways.
func LLMDRule(rng *rand.Rand) Direct {
	return &llmdRule{rng: rng, sent: map[sentText]int{}, backlog: map[*gpu.Distant]int{}}
}

// SetPods implements [Direct].
func (l *llmdRule) SetPods(pods []*gpu.Distant) { l.pods = pods }

// Send implements [Direct].
func (l *llmdRule) Send(c engine.Call, to engine.Listener) (hangUp func()) {
	var p *gpu.Distant
	var unread int
	endBacklog := func() {
		l.backlog[p] -= unread
		unread = 0
	}
	s := newSequence(c, to, endBacklog, endBacklog)
	parts := s.Parts()
	p = l.pick(parts, c.Prompt)
	unread = c.Prompt - l.matched(p, parts)
	l.backlog[p] += unread
	for _, part := range parts {
		if part.Name != 0 {
			l.sent[sentText{p, part.Name}] = part.Tokens
		}
	}
	p.Add(s)
	return func() {
		endBacklog()
		p.Drop(s)
	}
}

// matched returns the tokens of a prompt that the pod was sent before.
func (l *llmdRule) matched(p *gpu.Distant, prompt []gpu.Part) (tokens int) {
	for _, part := range prompt {
		tokens += min(part.Repeated, l.sent[sentText{p, part.Name}])
	}
	return tokens
}

func (l *llmdRule) pick(prompt []gpu.Part, tokens int) *gpu.Distant {
	var all, warm []*gpu.Distant
	for _, i := range l.rng.Perm(len(l.pods)) {
		p := l.pods[i]
		all = append(all, p)
		if float64(l.matched(p, prompt)) >= llmdAffinity*float64(tokens) {
			warm = append(warm, p)
		}
	}
	if len(warm) == 0 || l.shortestWait(warm)-l.shortestWait(all) > llmdMaxPenalty {
		warm = all
	}
	toRead := func(p *gpu.Distant) int { return l.backlog[p] - l.matched(p, prompt) }
	return slices.MinFunc(warm, func(a, b *gpu.Distant) int { return toRead(a) - toRead(b) })
}

func (l *llmdRule) shortestWait(pods []*gpu.Distant) time.Duration {
	least := slices.MinFunc(pods, func(a, b *gpu.Distant) int { return l.backlog[a] - l.backlog[b] })
	return time.Duration(l.backlog[least]) * gpu.FixedReadTime
}
