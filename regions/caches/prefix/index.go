package prefix

import (
	"cmp"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// indexSize is the number of entries, which take up to 8 MiB. At 100 requests per second with
	// 15 new blocks each, an entry is overwritten after about ten minutes.
	indexSize = 1 << 20

	// lifetime is how long an entry stays valid after its block was last sent. Few engines cache a
	// prefix for longer.
	lifetime = 30 * time.Minute

	// shareStride limits which of a prompt's blocks are shared with the region's other agents:
	// every fourth block, plus the last one. The last block lets them match a conversation's next
	// turn exactly. For a prompt that diverges earlier, the other blocks give the length of the
	// common prefix to within about a quarter.
	shareStride = 4

	// maxUnshared bounds the keys that wait for [Index.Unshared].
	maxUnshared = 1024
)

// Index records which prompt blocks were recently sent to which holders. A holder is a pod or a
// region, and a block is a piece of a prompt (see [Hasher]). The index is a fixed-size hash table
// in which a new entry overwrites an old one, so it needs no eviction and no cleanup when a pod
// goes away.
//
// The zero value is ready to use, and it is safe for concurrent use. A nil Index holds nothing.
type Index struct {
	mu        sync.Mutex // guards the fields below
	entries   *table
	owned     [256]int32 // entries by owner; meaningless for noOwner
	unshared  []uint64
	preloaded uint32 // keeps the compiler from removing preloadLocked
}

// entry is one block at one holder. The low bits of its key select the entry.
type entry struct {
	tag   uint32 // high bits of the key
	stamp uint32 // the owner in the low 8 bits, and above them the expiry in Unix seconds, modulo 2^24
}

// unixSeconds returns a time in the form that entries use.
func unixSeconds(t time.Time) uint32 { return uint32(t.Unix()) }

// left returns the time until the entry expires. It wraps around to months once the entry has expired.
func (e entry) left(now uint32) time.Duration {
	return time.Duration((e.stamp>>8-now)%(1<<24)) * time.Second
}

func (e entry) owner() owner { return owner(e.stamp) }

// write tells when and by whom entries are stored.
type write struct {
	now uint32
	by  owner
}

// holderSalt returns the value that turns a block's hash into its key at one holder. The value also
// depends on the model or LoRA adapter and its version, because each has its own cached prefixes.
func holderSalt(holder string, req *core.Request) uint64 {
	return xxhash.Sum64String(holder)*31 + xxhash.Sum64String(string(cmp.Or(req.Adapter, req.Model))) + uint64(req.Version)*versionStep
}

// versionStep is an odd number that spreads the versions of a model over the table.
const versionStep = 0xbf58476d1ce4e5b9

// endMark turns a block's key into the key that records that a prompt ended with that block.
const endMark = 0x9e3779b97f4a7c15

// Find returns the leading parts of the request's prompt that were recently sent to holder, and how long ago.
func (x *Index) Find(now time.Time, holder string, req *core.Request) Match {
	return x.find(now, holder, req, countdown[maxBlocks-min(len(req.Prefix), maxBlocks):])
}

// countdown holds the numbers from maxBlocks down to 1.
var countdown = func() (out [maxBlocks]int) {
	for i := range out {
		out[i] = maxBlocks - i
	}
	return out
}()

// find looks for the prompt's leading parts that have the given numbers of blocks, in descending order.
func (x *Index) find(now time.Time, holder string, req *core.Request, lengths []int) Match {
	var m Match
	if x == nil || len(lengths) == 0 {
		return m
	}
	salt, seconds := holderSalt(holder, req), unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.entries == nil {
		return m
	}
	for _, n := range lengths {
		key := req.Prefix[n-1] ^ salt
		if uint64(x.entries.get(key).tag) != key>>32 {
			continue // a short loop lets the processor wait for many entries at once
		}
		age, ok := x.ageLocked(seconds, key)
		switch {
		case !ok:
		case m.Whole.Bytes == 0:
			m.Whole = Sent{Bytes: Bytes(n), Age: age}
			m.Continues = x.hasLocked(seconds, key^endMark)
		case age < m.Whole.Age:
			m.Head = Sent{Bytes: Bytes(n), Age: age}
			return m
		}
	}
	return m
}

// Add records that the request's prompt was sent to holder.
func (x *Index) Add(now time.Time, holder string, req *core.Request) {
	if x == nil || len(req.Prefix) == 0 {
		return
	}
	salt, seconds := holderSalt(holder, req), unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.preloadLocked(req.Prefix, salt, 1)
	last, w := len(req.Prefix)-1, write{seconds, ownerOf(req)}
	for i, block := range req.Prefix[:last] {
		x.addLocked(w, block^salt, (i+1)%shareStride == 0 && !x.hasLocked(seconds, block^salt))
	}
	x.addLocked(w, req.Prefix[last]^salt, true)
	x.addLocked(w, req.Prefix[last]^salt^endMark, true)
}

// preloadLocked reads the entries of every stride-th block. The processor waits for all their cache misses at once in
// this loop, and for one after the other in a longer one.
func (x *Index) preloadLocked(blocks []uint64, salt uint64, stride int) {
	if x.entries == nil {
		return
	}
	var tags uint32
	for i := stride - 1; i < len(blocks); i += stride {
		tags ^= x.entries.get(blocks[i] ^ salt).tag
	}
	x.preloaded = tags
}

func (x *Index) addLocked(w write, key uint64, share bool) {
	x.storeLocked(w, key)
	if share && len(x.unshared) < maxUnshared {
		x.unshared = append(x.unshared, key)
	}
}

// Unshared removes and returns the keys that [Index.Add] has recorded for the region's other agents.
// They pass them to [Index.Merge].
func (x *Index) Unshared() []uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	keys := x.unshared
	x.unshared = nil
	return keys
}

// Merge adds keys from another agent's [Index.Unshared].
func (x *Index) Merge(now time.Time, keys []uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range keys {
		x.storeLocked(write{unixSeconds(now), peers}, key)
	}
}

func (x *Index) hasLocked(now uint32, key uint64) bool {
	_, ok := x.ageLocked(now, key)
	return ok
}

// ageLocked returns the time since a key was stored, or false if the index does not have it.
func (x *Index) ageLocked(now uint32, key uint64) (time.Duration, bool) {
	if x.entries == nil {
		return 0, false
	}
	e := x.entries.get(key)
	left := e.left(now)
	return max(0, lifetime-time.Second-left), uint64(e.tag) == key>>32 && left <= lifetime
}

func (x *Index) storeLocked(w write, key uint64) {
	if x.entries == nil {
		x.entries = new(table)
	}
	e := x.entries.writable(key)
	if x.sparesLocked(w, *e) {
		return
	}
	x.owned[e.owner()]--
	x.owned[w.by]++
	// Expire the entry a second early. hasLocked rejects an expiry more than lifetime ahead, which
	// would otherwise hide a new entry from a caller whose now is slightly older than this one.
	*e = entry{tag: uint32(key >> 32), stamp: (w.now+uint32(lifetime/time.Second)-1)<<8 | uint32(w.by)}
}
