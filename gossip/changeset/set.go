package changeset

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Buckets is the number of parts into which a set is divided by the hash of a record's name. Adding a change copies one
// bucket, and members compare their sets bucket by bucket. With 100,000 keys, a bucket has about 400.
const Buckets = 256

// Set holds the current changes of all records. It is immutable, and its zero value is empty.
type Set struct {
	buckets [Buckets]*bucket // nil if empty
	sum     uint64           // of the buckets' sums
	records int
	routes  int // not counting removed ones
	added   int
}

type recordName struct{ kind, name string }

func (n recordName) bucket() int { return int(xxhash.Sum64String(n.kind+" "+n.name) % Buckets) }

type bucket struct {
	// records has the changes that no other supersedes, the prevailing one first. There are several only after
	// concurrent changes.
	records   map[recordName][]*Entry
	sum       uint64 // of the entries' IDs
	conflicts int    // records for which inConflict is true
}

func (s *Set) bucket(i int) bucket {
	if b := s.buckets[i]; b != nil {
		return *b
	}
	return bucket{}
}

// Len returns the number of records, including removed ones.
func (s *Set) Len() int { return s.records }

// Added returns how many changes have been added to the set and its predecessors, including those that were superseded since.
func (s *Set) Added() int { return s.added }

// Digest returns a hash of the set. It is never 0, which in a status means that the agent takes no changes.
func (s *Set) Digest() uint64 { return s.sum | 1 }

// Current returns the changes to a record that no other supersedes, the prevailing one first.
func (s *Set) Current(kind, name string) []*Entry {
	n := recordName{kind, name}
	return s.bucket(n.bucket()).records[n]
}

// InForce returns what applies to a record: its prevailing change, merged with the concurrent ones. It is zero for an unknown one.
func (s *Set) InForce(kind, name string) Change {
	current := s.Current(kind, name)
	if len(current) == 0 {
		return Change{}
	}
	return current[0].Merged(changesOf(current[1:]))
}

func changesOf(entries []*Entry) []Change {
	changes := make([]Change, len(entries))
	for i, e := range entries {
		changes[i] = e.Change
	}
	return changes
}

func (s *Set) has(e *Entry) bool {
	return slices.ContainsFunc(s.Current(e.Kind, e.Name), func(held *Entry) bool { return held.id == e.id })
}

// Add returns s with the given entries. It returns s itself if all are known or superseded.
func (s *Set) Add(entries []*Entry) *Set {
	next, changed := *s, false
	for _, e := range entries {
		name := recordName{e.Kind, e.Name}
		i := name.bucket()
		before := next.bucket(i).records[name]
		if slices.ContainsFunc(before, func(held *Entry) bool { return held.id == e.id || held.supersedes(&e.Change) }) {
			continue
		}
		if next.buckets[i] == s.buckets[i] {
			b := s.bucket(i)
			if b.records = maps.Clone(b.records); b.records == nil {
				b.records = map[recordName][]*Entry{}
			}
			next.buckets[i] = &b
		}
		after := append(slices.DeleteFunc(slices.Clone(before), func(held *Entry) bool { return e.supersedes(&held.Change) }), e)
		slices.SortFunc(after, func(a, b *Entry) int { return cmp.Or(a.compare(&b.Change), cmp.Compare(a.id, b.id)) })
		next.tally(next.buckets[i], before, -1)
		next.tally(next.buckets[i], after, +1)
		next.buckets[i].records[name], changed = after, true
		next.added++
	}
	if !changed {
		return s
	}
	return &next
}

// tally adds one record's changes to the totals, or subtracts them if sign is -1.
func (s *Set) tally(b *bucket, current []*Entry, sign int) {
	if len(current) == 0 {
		return
	}
	s.records += sign
	if current[0].Kind == Route && !current[0].Remove {
		s.routes += sign
	}
	if inConflict(current) {
		b.conflicts += sign
	}
	for _, e := range current {
		b.sum += uint64(sign) * e.id
		s.sum += uint64(sign) * e.id
	}
}

func inConflict(current []*Entry) bool {
	return slices.ContainsFunc(current[1:], func(e *Entry) bool { return !bytes.Equal(e.Record, current[0].Record) })
}

// Conflicts returns the current changes of each record that concurrent changes gave different settings, by name.
func (s *Set) Conflicts() (all [][]*Entry) {
	for _, b := range &s.buckets {
		if b == nil || b.conflicts == 0 {
			continue
		}
		for _, current := range b.records {
			if inConflict(current) {
				all = append(all, current)
			}
		}
	}
	slices.SortFunc(all, func(a, b []*Entry) int {
		return cmp.Or(cmp.Compare(a[0].Kind, b[0].Kind), cmp.Compare(a[0].Name, b[0].Name))
	})
	return all
}

// Since yields the current changes of each record that differs from old, a set that s was made from.
func (s *Set) Since(old *Set) iter.Seq[[]*Entry] {
	return func(yield func([]*Entry) bool) {
		for i, b := range &s.buckets {
			if b == old.buckets[i] {
				continue
			}
			before := old.bucket(i).records
			for name, current := range s.bucket(i).records {
				if !slices.Equal(current, before[name]) && !yield(current) {
					return
				}
			}
		}
	}
}

// Page returns the current changes of one kind, from the bucket first on, until they have about size bytes. next is the
// first bucket of the following page, or 0 after the last.
func (s *Set) Page(kind string, first, size int) (changes []Change, next int) {
	for i := first; i < Buckets; i++ {
		if size <= 0 {
			return changes, i
		}
		for name, current := range s.bucket(i).records {
			if name.kind != kind {
				continue
			}
			for _, e := range current {
				changes, size = append(changes, e.Change), size-len(e.body)
			}
		}
	}
	return changes, 0
}
