package pool

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

const (
	// seenSize is the number of prompt blocks that one table of seenBlocks remembers as sent to a pod. A table takes 256
	// KiB.
	seenSize = 1 << 16
	// maxSeenTables is the number of models that get a table of their own for the prompt blocks that were sent to their
	// pods. Further models share those tables.
	maxSeenTables = 16
)

// seenTables holds the hash tables in which a pool's models record which prompt blocks were sent to which pods; see
// seenBlocks.
type seenTables struct {
	tables [maxSeenTables]*[seenSize]uint32
	users  uint64
}

// next returns an empty record of sent prompt blocks for one more model, and allocates its table if necessary.
func (t *seenTables) next() seenBlocks {
	table := &t.tables[t.users%maxSeenTables]
	if *table == nil {
		*table = new([seenSize]uint32)
	}
	salt := t.users / maxSeenTables * 0xbf58476d1ce4e5b9
	t.users++
	return seenBlocks{*table, salt}
}

// seenBlocks records which prompt blocks this agent has sent to which pods, for a model without cache-aware balancing. The
// measurement of speed needs this to tell a cache miss from a slow pod. Otherwise a region with cold caches would look
// slow, lose its clients and never warm up. If two entries collide in the table, the newer overwrites the older.
type seenBlocks struct {
	table *[seenSize]uint32
	salt  uint64 // distinguishes the models that share a table
}

// record notes that holder, which identifies a pod, was sent a prompt with the given block hashes. It returns how many
// leading bytes of the prompt that holder had been sent before.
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

// anyPod stands in for a pod in seenBlocks. Every prompt is also recorded under it, which shows whether any pod has been
// sent that text.
const anyPod = 1 << 63

// unseenBytes records that b's pod is sent req's prompt, and returns how many bytes of the prompt the pod was sent before, and
// how many it has probably not cached. The latter is 0 if that is in doubt: the prompt begins like one that went to another pod, so another agent may have
// sent the same text to this pod too.
func (b *backend) unseenBytes(req *regions.Request, tables *seenTables) (seen, unseen int) {
	if len(req.Blocks) == 0 {
		return 0, max(1, req.PromptBytes)
	}
	m := b.model
	if m.seen.table == nil {
		m.seen = tables.next()
	}
	// The holder includes the count of outages, because a pod that has left rotation has probably lost its cache.
	seen = m.seen.record(uint64(b.outages)<<32|uint64(b.pod.draw), req.Blocks)
	here := max(1, req.PromptBytes-seen)
	anywhere := max(1, req.PromptBytes-m.seen.record(anyPod, req.Blocks))
	if 2*here > 3*anywhere {
		return seen, 0
	}
	return seen, here
}
