package cachesize

import (
	"cmp"
	"slices"
)

// lateReadings is how many readings of the counters after a request's end may still include its hits.
const lateReadings = 2

// pending holds the prompts whose hits the next reading of an engine's counters may include. Engines count a hit at any time
// between the start of a request and its end.
type pending []pendingPrompt

type pendingPrompt struct {
	lastBlock    uint32
	parts        []reuse
	isOpen       bool
	awaitsReport bool // its response will show whether it was a hit
	readings     int  // since it ended
}

func (p *pending) add(prompt pendingPrompt) {
	*p = append((*p)[max(0, len(*p)+1-maxUses):], prompt)
}

// find returns the index of an open prompt, or -1.
func (p pending) find(blocks []uint32) int {
	return slices.IndexFunc(p, func(q pendingPrompt) bool { return q.isOpen && q.lastBlock == blocks[len(blocks)-1] })
}

func (p pending) close(blocks []uint32) {
	if i := p.find(blocks); i >= 0 {
		p[i].isOpen = false
	}
}

// age records a reading of the counters.
func (p *pending) age() {
	for i := range *p {
		if prompt := &(*p)[i]; !prompt.isOpen {
			prompt.readings++
		}
	}
	*p = slices.DeleteFunc(*p, func(q pendingPrompt) bool { return q.readings >= lateReadings })
}

// place adds the given number of hits to d, at the shallowest depths at which the pending prompts can have had them.
func (p pending) place(d *depths, hits int64) {
	var parts []reuse
	for _, prompt := range p {
		parts = append(parts, prompt.parts...)
	}
	slices.SortFunc(parts, func(a, b reuse) int { return cmp.Compare(a.depth, b.depth) })
	for _, part := range parts {
		part.tokens = min(part.tokens, hits)
		d.add(part)
		hits -= part.tokens
	}
}
