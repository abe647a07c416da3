package conversations

import "github.com/rhumb-lb/rhumb/regions/prefix"

// union is the memory that some turns take together. As in an engine, the text with which several begin counts once.
type union struct {
	blocks map[uint32]sharedBlock
	tokens int64
}

type sharedBlock struct{ turns, tokens int32 }

// tokensIn returns the tokens of a turn's first n blocks. The text after the last whole block is spread over all.
func (t *Turn) tokensIn(n int) int64 {
	if n == 0 {
		return 0
	}
	return int64(t.Tokens) * int64(prefix.Bytes(headBlocks-1+n)) / int64(prefix.Bytes(headBlocks-1+len(t.blocks)))
}

func (u *union) add(t *Turn) {
	if u.blocks == nil {
		u.blocks = map[uint32]sharedBlock{}
	}
	for i, hash := range t.blocks {
		block := u.blocks[hash]
		if block.turns == 0 {
			block.tokens = int32(t.tokensIn(i+1) - t.tokensIn(i))
			u.tokens += int64(block.tokens)
		}
		block.turns++
		u.blocks[hash] = block
	}
}

func (u *union) remove(t *Turn) {
	for _, hash := range t.blocks {
		block := u.blocks[hash]
		block.turns--
		if block.turns > 0 {
			u.blocks[hash] = block
			continue
		}
		u.tokens -= int64(block.tokens)
		delete(u.blocks, hash)
	}
}

// with returns the tokens that the union would have with t.
func (u *union) with(t *Turn) int64 {
	common := 0
	for common < len(t.blocks) && u.blocks[t.blocks[common]].turns > 0 {
		common++
	}
	return u.tokens + int64(t.Tokens) - t.tokensIn(common)
}

// unions lists where one turn counts. Any may be nil.
type unions struct{ active, low, newcomer, placed, protected, busy *union }

// countIn makes the turn count in the given unions, and in no others.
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
