package cachesize

import (
	"math"
	"sort"
)

// depths counts reused tokens by their depth, in ranges that each end 4% deeper than the one before.
type depths [rangeCount]int64

// rangeCount ranges reach from 0 to over two billion tokens.
const rangeCount = 320

// rangeEnds holds the depth at which each range ends.
var rangeEnds = func() (ends [rangeCount]int64) {
	for i := range ends {
		ends[i] = int64(8000 * math.Pow(1.04, float64(i)))
	}
	ends[rangeCount-1] = math.MaxInt64 / 2
	return ends
}()

func (d *depths) add(part reuse) {
	from, to := part.depth, part.depth+part.tokens
	for i := sort.Search(rangeCount, func(i int) bool { return rangeEnds[i] > from }); from < to; i++ {
		d[i] += min(to, rangeEnds[i]) - from
		from = rangeEnds[i]
	}
}

// holding returns the size of the smallest cache in which so many of the tokens are hits, rounded down to the start of a range.
func (d *depths) holding(hits float64) (size int64) {
	var start int64
	for i, tokens := range d {
		if tokens > 0 && hits > 0 {
			size = start
		}
		hits -= float64(tokens)
		start = rangeEnds[i]
	}
	return size
}

// beyond returns the tokens in the ranges that start at the depth or deeper.
func (d *depths) beyond(depth int64) (tokens int64) {
	for i := rangeCount - 1; i > 0 && rangeEnds[i-1] >= depth; i-- {
		tokens += d[i]
	}
	return tokens
}
