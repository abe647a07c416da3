package prefix

import "time"

// This file lets "rhumb restart" copy an index to the process that replaces this one.

// sectionSize is the number of entries that are copied while the index is locked once.
const sectionSize = indexSize / 32

// CopiedEntry is one entry of an [Index], in a form that another process can store.
type CopiedEntry struct {
	Key    uint64
	Stored uint32 // in Unix seconds
	Owner  uint8
}

// Entries returns the valid entries in a section of the table, and the start of the next section. The first section starts at 0,
// and next is 0 after the last one.
func (x *Index) Entries(now time.Time, start int) (entries []CopiedEntry, next int) {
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

// AddEntries stores entries with their ages. It skips an entry that has expired, or whose place holds a newer one.
func (x *Index) AddEntries(now time.Time, entries []CopiedEntry) {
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
func (x *Index) entryLocked(now uint32, position uint64) (CopiedEntry, bool) {
	if x.entries == nil {
		return CopiedEntry{}, false
	}
	e := x.entries.get(position)
	key := uint64(e.tag)<<32 | position // the index ignores the bits in between
	age, isValid := x.ageLocked(now, key)
	copied := CopiedEntry{Key: key, Stored: now - uint32(age/time.Second), Owner: uint8(e.owner())}
	return copied, isValid && e.owner() != noOwner
}
