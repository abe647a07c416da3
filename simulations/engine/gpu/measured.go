package gpu

import (
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
)

// A measured speed already includes how prompts and responses delay each other. Such a pod therefore reads all its
// prompts at once, and counts a sequence's unread work in milliseconds of an idle pod.

func (k Kind) isMeasured() bool { return k.First > 0 }

func (k Kind) speed() podspeed.Speed {
	perToken := time.Duration(float64(time.Second) / k.Prompt)
	return podspeed.Speed{First: k.First, Prompt: perToken, FirstCrowd: k.FirstCrowd, Token: k.Token, Crowd: k.Crowd}
}

// beginPrefill starts to read so many tokens of a sequence.
func (p *Pod) beginPrefill(s *Sequence, tokens int) {
	s.unread = float64(tokens)
	at := len(p.prefilling)
	if p.kind.isMeasured() {
		m := p.kind.speed()
		s.unread = float64(m.First+time.Duration(tokens)*m.Prompt) / float64(time.Millisecond)
		at = sort.Search(at, func(i int) bool { return p.prefilling[i].unread > s.unread })
	}
	p.prefilling = slices.Insert(p.prefilling, at, s)
}

// beingRead returns the sequences whose prefill is in progress.
func (p *Pod) beingRead() []*Sequence {
	if p.kind.isMeasured() {
		return p.prefilling
	}
	return p.prefilling[:min(1, len(p.prefilling))]
}

// measuredRates is like [Pod.rates].
func (p *Pod) measuredRates() (read, grow float64) {
	others := p.Running() - 1
	if len(p.prefilling) > 0 {
		read = float64(time.Second/time.Millisecond) / (1 + float64(others)*p.kind.FirstCrowd) / p.slower
	}
	if len(p.decoding) > 0 {
		grow = 1 / (p.kind.Token + time.Duration(others)*p.kind.Crowd).Seconds() / p.slower
	}
	return read, grow
}
