package conversations

import (
	"math/bits"
	"math/rand/v2"
)

// sharedBlock is a block, and the number of turns that have it. It is unused if that is 0.
type sharedBlock struct {
	hash          uint32
	turns, tokens int32
}

// blockTable holds blocks by their hash, with linear probing. A long prompt changes the counts of about 500 blocks on its way
// through the ledger. A map needs two lookups for each, which took a sixth of the gateway's instructions for a chat of 64 kB.
// The zero value is empty.
type blockTable struct {
	slots []sharedBlock // a power of two, of which at most half are used
	used  int
}

// scatter keeps clients from choosing prompts whose blocks crowd one part of a table. No result depends on it.
var scatter = rand.Uint64() | 1

// home returns the slot at which the search for a hash begins.
func (b *blockTable) home(hash uint32) int {
	high, _ := bits.Mul64(uint64(hash)*scatter, uint64(len(b.slots)))
	return int(high)
}

// find returns the slot that has a hash, or else the unused one in which it belongs. There must be slots.
func (b *blockTable) find(hash uint32) int {
	at := b.home(hash)
	for b.slots[at].turns > 0 && b.slots[at].hash != hash {
		at = (at + 1) & (len(b.slots) - 1)
	}
	return at
}

// turns returns how many turns have a block.
func (b *blockTable) turns(hash uint32) int32 {
	if b.used == 0 {
		return 0
	}
	return b.slots[b.find(hash)].turns
}

// add counts another turn for a block. The result is valid until the next change.
func (b *blockTable) add(hash uint32) *sharedBlock {
	if 2*b.used >= len(b.slots) {
		b.grow()
	}
	block := &b.slots[b.find(hash)]
	if block.turns++; block.turns == 1 {
		block.hash = hash
		b.used++
	}
	return block
}

func (b *blockTable) grow() {
	const leastSlots = 16
	old := b.slots
	b.slots = make([]sharedBlock, max(leastSlots, 2*len(old)))
	for _, block := range old {
		if block.turns > 0 {
			b.slots[b.find(block.hash)] = block
		}
	}
}

// remove undoes an add. It returns the block's tokens if no turn is left, and otherwise 0.
func (b *blockTable) remove(hash uint32) (freed int32) {
	gap, mask := b.find(hash), len(b.slots)-1
	if b.slots[gap].turns--; b.slots[gap].turns > 0 {
		return 0
	}
	freed = b.slots[gap].tokens
	// A search ends at an unused slot, so each later block whose search passes the gap moves into it.
	for at := (gap + 1) & mask; b.slots[at].turns > 0; at = (at + 1) & mask {
		if (at-b.home(b.slots[at].hash))&mask >= (at-gap)&mask {
			b.slots[gap], gap = b.slots[at], at
		}
	}
	b.slots[gap] = sharedBlock{}
	b.used--
	return freed
}
