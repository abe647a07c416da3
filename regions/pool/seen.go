package pool

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

const (
	// seenSize is the number of prompt blocks that a table remembers, in 256 KiB.
	seenSize = 1 << 16
	// maxSeenTables is the number of models that get a table of their own. Further ones share those.
	maxSeenTables = 16
)

// seenTables holds the tables of a pool's models.
type seenTables struct {
	tables [maxSeenTables]*[seenSize]uint32
	users  uint64
}

// next returns the record of another model.
func (t *seenTables) next() seenBlocks {
	table := &t.tables[t.users%maxSeenTables]
	if *table == nil {
		*table = new([seenSize]uint32)
	}
	salt := t.users / maxSeenTables * 0xbf58476d1ce4e5b9
	t.users++
	return seenBlocks{*table, salt}
}

// seenBlocks records which prompt blocks this agent has sent to which pods, for models without cache-aware
// balancing. A region with cold caches would otherwise look slow, lose its clients and never warm up. A new entry
// overwrites an old one.
type seenBlocks struct {
	table *[seenSize]uint32
	salt  uint64 // tells apart the models of one table
}

// record notes that a holder was sent a prompt, and returns how many of its leading bytes it had been sent before.
func (t *seenBlocks) record(holder uint64, blocks []uint64) int {
	for n := len(blocks); n > 0; n-- {
		key := blocks[n-1] ^ holder*0x9e3779b97f4a7c15 ^ t.salt
		entry := &t.table[key%seenSize]
		tag := uint32(key >> 32)
		if *entry == tag {
			return prefix.Bytes(n)
		}
		*entry = tag
	}
	return 0
}

// anyPod is the holder that stands for all pods.
const anyPod = 1 << 63

// unseenBytes records the request's prompt, and returns how much of it the pod has not cached. It returns 0 if that
// is in doubt: the prompt began like one that went to another pod, and another agent may have sent it here too.
func (b *backend) unseenBytes(req *regions.Request, tables *seenTables) int {
	if len(req.Blocks) == 0 {
		return max(1, req.PromptBytes)
	}
	m := b.model
	if m.seen.table == nil {
		m.seen = tables.next()
	}
	// A pod that has left rotation has probably lost its cache.
	here := max(1, req.PromptBytes-m.seen.record(uint64(b.outages)<<32|uint64(b.pod.draw), req.Blocks))
	anywhere := max(1, req.PromptBytes-m.seen.record(anyPod, req.Blocks))
	if 2*here > 3*anywhere {
		return 0
	}
	return here
}
