package scorecard

import (
	"slices"
	"time"
)

// These are the settings of llm-d's guide "optimized baseline".
const (
	llmdAffinity   = 0.8
	llmdMaxPenalty = 18 * time.Second
)

// llmdRule is our reimplementation of the rule that llm-d publishes, not llm-d itself. It keeps the pods that were sent
// most of the prompt, unless they are far behind the others, and takes the one with the fewest tokens to read. It holds
// nothing back, and forgets no prompt. One picker serves all gateways.
type llmdRule struct {
	run     *run
	sent    map[sentText]int // tokens
	backlog map[*pod]int     // uncached tokens of the calls without output
}

// sentText is a document, or a conversation, on one pod.
type sentText struct {
	pod                    *pod
	document, conversation uint64
}

func (l *llmdRule) send(c call, to listener) (hangUp func()) {
	p := l.pick(c)
	unread := c.prompt - l.matched(p, c)
	l.backlog[p] += unread
	l.sent[sentText{pod: p, document: c.document}] = c.shared
	if c.conversation != 0 {
		l.sent[sentText{pod: p, conversation: c.conversation}] = c.prompt - c.shared
	}
	endBacklog := func() {
		l.backlog[p] -= unread
		unread = 0
	}
	j := &job{call: c, output: func() {
		endBacklog()
		to.output()
	}}
	l.run.forward(p, j, func() {
		endBacklog()
		to.done()
	})
	return func() {
		endBacklog()
		j.gone = true
	}
}

// matched returns the tokens of the call's prompt that the pod was sent before.
func (l *llmdRule) matched(p *pod, c call) int {
	return l.sent[sentText{pod: p, document: c.document}] + min(c.history, l.sent[sentText{pod: p, conversation: c.conversation}])
}

func (l *llmdRule) pick(c call) *pod {
	var listed, warm []*pod
	for _, i := range l.run.rng.Perm(len(l.run.pods)) {
		p := l.run.pods[i]
		if !p.listed {
			continue
		}
		listed = append(listed, p)
		if float64(l.matched(p, c)) >= llmdAffinity*float64(c.prompt) {
			warm = append(warm, p)
		}
	}
	if len(warm) == 0 || l.shortestWait(warm)-l.shortestWait(listed) > llmdMaxPenalty {
		warm = listed
	}
	toRead := func(p *pod) int { return l.backlog[p] - l.matched(p, c) }
	return slices.MinFunc(warm, func(a, b *pod) int { return toRead(a) - toRead(b) })
}

func (l *llmdRule) shortestWait(pods []*pod) time.Duration {
	least := slices.MinFunc(pods, func(a, b *pod) int { return l.backlog[a] - l.backlog[b] })
	return time.Duration(l.backlog[least]) * promptPerToken
}

func (*llmdRule) podsChanged() {}
