package conversations

import "github.com/rhumb-lb/rhumb/regions/caches/prefix"

// union sums the cache memory that a set of turns takes. As in an engine's cache, text with which several turns begin
// counts only once.
type union struct {
	blocks blockTable
	tokens int64
}

// tokensIn estimates the number of tokens in t's first n blocks. The tokens after the prompt's last whole block are spread
// over all the blocks.
func (t *Turn) tokensIn(n int) int64 {
	if n == 0 {
		return 0
	}
	return int64(t.Tokens) * int64(prefix.Bytes(headBlocks-1+n)) / int64(prefix.Bytes(headBlocks-1+len(t.blocks)))
}

func (u *union) add(t *Turn) {
	for i, hash := range t.blocks {
		if block := u.blocks.add(hash); block.turns == 1 {
			block.tokens = int32(t.tokensIn(i+1) - t.tokensIn(i))
			u.tokens += int64(block.tokens)
		}
	}
}

func (u *union) remove(t *Turn) {
	for _, hash := range t.blocks {
		u.tokens -= int64(u.blocks.remove(hash))
	}
}

// with returns the tokens that the union would have if t were added. It does not change the union.
func (u *union) with(t *Turn) int64 {
	common := 0
	for common < len(t.blocks) && u.blocks.turns(t.blocks[common]) > 0 {
		common++
	}
	return u.tokens + int64(t.Tokens) - t.tokensIn(common)
}

// unions lists the unions in which one turn is counted. A nil field means that the turn is in no union of that kind.
type unions struct{ active, low, newcomer, placed, protected, busy *union }

// countIn adds t to the unions in next, and removes it from all others, so that only those unions include its memory.
func (t *Turn) countIn(next unions) {
	move := func(from, to *union) {
		if from != nil && from != to {
			from.remove(t)
		}
		if to != nil && from != to {
			to.add(t)
		}
	}
	move(t.countedIn.active, next.active)
	move(t.countedIn.low, next.low)
	move(t.countedIn.newcomer, next.newcomer)
	move(t.countedIn.placed, next.placed)
	move(t.countedIn.protected, next.protected)
	move(t.countedIn.busy, next.busy)
	t.countedIn = next
}
