package prefix

import (
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A pool with many pods cannot look up each of them. For such a pool the index also keeps hints, which lead
// from a block to its latest holders. A hint is an ordinary entry, and is shared like one: the block selects
// the entry, and the tag is the holder's ID, masked by the block's hash.

// Holder is a short ID of a pod, which is the same for all agents.
type Holder uint32

// HolderBits is the length of a [Holder]. Two of 1,000 pods share one in about one pool in 500.
const HolderBits = 28

// HolderOf returns the short ID of the pod with the given name.
func HolderOf(name string) Holder { return Holder(xxhash.Sum64String(name) % (1 << HolderBits)) }

// Hints tells where to look for a prompt in a pool that is too large to look everywhere.
type Hints struct {
	// Holders were recently sent a leading part of the prompt.
	Holders []Holder
	// Blocks holds lengths of those parts, in blocks, longest first.
	Blocks []int
}

const (
	// hintWays is how many holders a block can have hints for. Their entries are adjacent.
	hintWays = 4

	// checkBits are the bits of a holder's ID that its entry's position determines. They rule out most
	// entries that are not hints.
	checkBits = 1<<32 - 1<<HolderBits | (hintWays - 1)

	// maxHinted is the number of holders at which a search ends.
	maxHinted = 4

	// minLengths is how many lengths are returned for the best holder, because any one entry may have been overwritten.
	minLengths = 3
)

// hintBase returns the key of the hint from a block to the holder with ID 0.
func hintBase(block, salt uint64) uint64 { return (block ^ salt) &^ (hintWays - 1) }

// AddHints lets [Index.Hints] find that the request's prompt was sent to holder.
func (x *Index) AddHints(now time.Time, holder Holder, req *core.Request) {
	if x == nil {
		return
	}
	salt, w := holderSalt("", req), write{unixSeconds(now), ownerOf(req)}
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, block := range req.Prefix {
		last := i == len(req.Prefix)-1
		if last || (i+1)%shareStride == 0 {
			key := hintBase(block, salt) ^ uint64(holder)<<32 ^ uint64(holder%hintWays)
			x.addLocked(w, key, last || !x.hasLocked(w.now, key))
		}
	}
}

// Hints sets out to a few recent holders of the longest parts of the request's prompt. It skips those for
// which exists is false.
func (x *Index) Hints(now time.Time, req *core.Request, exists func(Holder) bool, out *Hints) {
	out.Holders, out.Blocks = out.Holders[:0], out.Blocks[:0]
	if x == nil {
		return
	}
	salt, seconds := holderSalt("", req), unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.entries == nil {
		return
	}
	x.preloadLocked(req.Prefix, salt, shareStride)
	// read adds the hints for the first n blocks to out.
	read := func(n int) {
		base, useful := hintBase(req.Prefix[n-1], salt), false
		for way := range uint64(hintWays) {
			e := x.entries.get(base + way)
			switch holder := Holder(e.tag ^ uint32(base>>32)); {
			case holder&checkBits != Holder(way) || e.left(seconds) > lifetime:
			case slices.Contains(out.Holders, holder):
				useful = useful || len(out.Blocks) < minLengths
			case exists(holder):
				out.Holders, useful = append(out.Holders, holder), true
			}
		}
		if useful {
			out.Blocks = append(out.Blocks, n)
		}
	}
	// Every shareStride-th block has hints, so the longest part ends soon after the last such block that is found.
	top := len(req.Prefix) / shareStride * shareStride
	for ; top > 0; top -= shareStride {
		if read(top); len(out.Holders) > 0 {
			break
		}
	}
	out.Holders, out.Blocks = out.Holders[:0], out.Blocks[:0]
	for n := min(top+shareStride-1, len(req.Prefix)); n > top; n-- {
		read(n)
	}
	for n := top; n > 0 && (n == top || len(out.Holders) < maxHinted); n -= shareStride {
		read(n)
	}
}

// FindHinted is like [Index.Find], but looks only at the lengths that hints has for the prompt.
func (x *Index) FindHinted(now time.Time, holder string, req *core.Request, hints *Hints) Match {
	return x.find(now, holder, req, hints.Blocks)
}
