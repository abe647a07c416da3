package prefix

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// These methods remain for other programs; the agent follows conversations by their blocks.
//
// A conversation's turn takes one entry, which is shared like any other. The turn's hash selects the entry, and the tag
// is the holder's ID, masked by that hash. One lookup thus finds the holder in a pool of any size.

// turnSalt keeps the conversations of each API key apart, so that no key can move another's.
func turnSalt(req *regions.Request) uint64 { return holderSalt(req.Key, req) }

// AddTurn records that holder was sent the last of the request's [regions.Request.Turns].
func (x *Index) AddTurn(now time.Time, holder Holder, req *regions.Request) {
	if x == nil || len(req.Turns) == 0 {
		return
	}
	key := req.Turns[len(req.Turns)-1].Hash ^ turnSalt(req) ^ uint64(holder)<<32
	x.mu.Lock()
	defer x.mu.Unlock()
	x.addLocked(write{unixSeconds(now), ownerOf(req)}, key, true)
}

// FindTurn returns the holder of the latest earlier turn of the request's conversation, and what that holder was sent.
// The match is zero if there is none. exists must report whether an ID belongs to a holder.
func (x *Index) FindTurn(now time.Time, req *regions.Request, exists func(Holder) bool) (Holder, Match) {
	if x == nil || len(req.Turns) < 2 {
		return 0, Match{}
	}
	salt, seconds := turnSalt(req), unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.entries == nil {
		return 0, Match{}
	}
	for _, turn := range slices.Backward(req.Turns[:len(req.Turns)-1]) {
		key := turn.Hash ^ salt
		holder := Holder(x.entries.get(key).tag ^ uint32(key>>32))
		if age, ok := x.ageLocked(seconds, key^uint64(holder)<<32); ok && exists(holder) {
			return holder, Match{Whole: Sent{Bytes: turn.Bytes, Age: age}, Continues: true}
		}
	}
	return 0, Match{}
}
