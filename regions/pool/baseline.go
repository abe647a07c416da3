package pool

import (
	"math/bits"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
)

const (
	// sizes are those of prompts and answers, by powers of two, whose times are kept
	// apart: 0 for those of which it is not known, the last for 4 MiB and more.
	sizes = 24

	// prompts are the sizes of the prompts of answers in one piece, by powers of four:
	// fewer, since each has answers of all sizes.
	prompts = sizes / 2

	// slowestPace bounds what one request counts as.
	slowestPace = 1000 * regions.Whole
)

// usual is how long requests take on a model's pods: only those that are alike tell pods
// apart. Were all compared with all, a pod with many short requests would look faster
// than its neighbours, and be given more of them.
type usual struct {
	// ttft is of answers in parts, by the prompt's size.
	ttft [sizes]balance.Mean[regions.Micros]
	// parts and whole are how long an answer held its slot by its own size, and of one in
	// one piece, whose time may depend on its input alone, by the prompt's, too.
	parts [sizes]balance.Mean[regions.Micros]
	whole [prompts][sizes]balance.Mean[regions.Micros]
}

// size is a number of bytes as a power of two.
func size(n int) int { return min(bits.Len(uint(max(0, n))), sizes-1) }

// firsts is how long prompts of a size take to their first byte.
func (u *usual) firsts(prompt int) *balance.Mean[regions.Micros] { return &u.ttft[size(prompt)] }

// residences is how long requests like one that was served hold their slot.
func (u *usual) residences(out regions.Outcome) *balance.Mean[regions.Micros] {
	if out.Parts {
		return &u.parts[size(out.Answer)]
	}
	return &u.whole[size(out.Prompt)/2][size(out.Answer)]
}

// pace is a time in proportion to what it usually is, in which it then counts.
func (o *Options) pace(now time.Time, of *balance.Mean[regions.Micros], took regions.Micros) regions.Permille {
	expected := of.Value()
	of.Add(now, took, o.HalfLife)
	if expected <= 0 {
		return regions.Whole
	}
	return regions.Permille(min(int64(took)*int64(regions.Whole)/int64(expected), int64(slowestPace)))
}
