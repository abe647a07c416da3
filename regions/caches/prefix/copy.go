package prefix

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/cachecopy"
)

// sectionSize is the number of entries that are copied while the index is locked once.
const sectionSize = indexSize / 32

func init() {
	cachecopy.IndexOf = func(index any) cachecopy.Index { return copiedIndex{index.(*Index)} }
}

// copiedIndex implements [cachecopy.Index], for rhumb restart.
type copiedIndex struct{ *Index }

func (x copiedIndex) Entries(now time.Time, start int) (entries []cachecopy.Entry, next int) {
	seconds := unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.entries == nil {
		return nil, 0
	}
	for offset := range sectionSize {
		if e, ok := x.entryLocked(seconds, uint64(start+offset)); ok {
			entries = append(entries, e)
		}
	}
	return entries, (start + sectionSize) % indexSize
}

func (x copiedIndex) AddEntries(now time.Time, entries []cachecopy.Entry) {
	seconds := unixSeconds(now)
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range entries {
		age := time.Duration(seconds-e.Stored) * time.Second // a future time wraps around to decades
		present, isTaken := x.entryLocked(seconds, e.Key%indexSize)
		isOutdated := isTaken && present.Stored > e.Stored
		if age < lifetime && !isOutdated {
			x.storeLocked(write{now: e.Stored, by: owner(e.Owner)}, e.Key)
		}
	}
}

// entryLocked returns the entry at a position of the table, or false if that is unused or has expired.
func (x copiedIndex) entryLocked(now uint32, position uint64) (cachecopy.Entry, bool) {
	if x.entries == nil {
		return cachecopy.Entry{}, false
	}
	e := x.entries.get(position)
	key := uint64(e.tag)<<32 | position // the index ignores the bits in between
	age, isValid := x.ageLocked(now, key)
	copied := cachecopy.Entry{Key: key, Stored: now - uint32(age/time.Second), Owner: uint8(e.owner())}
	return copied, isValid && e.owner() != noOwner
}
