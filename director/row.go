package director

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

// rowEntries is the number of buckets of a row. 256 gives steps of 0.4 %, finer
// than demand is known, in one or two cache lines per cell.
const rowEntries = 256

// buckets maps each bucket of a row to an index into Table.Regions.
type buckets [rowEntries]uint16

// pure reports whether every bucket is the same region: then a whole cell gets
// one answer.
func (b *buckets) pure() bool {
	for _, r := range b[1:] {
		if r != b[0] {
			return false
		}
	}
	return true
}

// counts is how many buckets of a row each region gets, by index into
// Table.Regions. It sums to rowEntries.
type counts []int

// shares turns amounts into bucket counts by largest remainder; ties go to the
// lower index. The amounts must not be negative, nor all be 0.
func shares(amounts []microSlots) counts {
	var total microSlots
	for _, a := range amounts {
		total += a
	}
	out := make(counts, len(amounts))
	type rest struct {
		region int
		left   microSlots
	}
	var few [8]rest // most cells have one region or two
	rests := few[:0]
	given := 0
	for i, a := range amounts {
		if a == 0 {
			continue // nothing of it is left
		}
		out[i] = int(mulDiv(int64(a), rowEntries, int64(total)))
		given += out[i]
		rests = append(rests, rest{i, a - microSlots(mulDiv(int64(total), int64(out[i]), rowEntries))})
	}
	if given == rowEntries {
		return out
	}
	slices.SortFunc(rests, func(a, b rest) int {
		return cmp.Or(cmp.Compare(b.left, a.left), cmp.Compare(a.region, b.region))
	})
	for i := 0; given < rowEntries; i++ {
		out[rests[i].region]++
		given++
	}
	return out
}

// rowMaker fills buckets from counts; it remembers scores and rows because most
// cells share a handful of rows.
type rowMaker struct {
	ids  []regions.ID
	made map[string]*split
	pure []*split // by region
	// liked are the buckets' likings of the regions that were asked for so far, each in
	// falling order.
	liked map[int][]liking
}

func newRowMaker(ids []regions.ID) *rowMaker {
	return &rowMaker{ids: ids, made: map[string]*split{}, pure: make([]*split, len(ids)), liked: map[int][]liking{}}
}

// row assigns buckets to regions so that each region has exactly its count and
// as few buckets as possible move when counts change a little: pairs of bucket
// and region are taken by falling rendezvous score while the bucket is free and
// the region has room. That is a stable matching, in which one unit of change
// displaces at most one bucket per region.
func (m *rowMaker) row(n counts) *split {
	key := make([]byte, 0, 4*len(n))
	for i, c := range n {
		if c > 0 {
			key = append(key, byte(i), byte(i>>8), byte(c), byte(c>>8))
		}
	}
	if b, ok := m.made[string(key)]; ok {
		return b
	}
	b := &split{draw: m.assign(n), sum: xxhash.Sum64(key)}
	if !b.draw.pure() {
		b.turns = inTurn(n)
	}
	m.made[string(key)] = b
	return b
}

// one is the row in which all go to one region, as most do.
func (m *rowMaker) one(region int) *split {
	if m.pure[region] == nil {
		var b buckets
		for i := range b {
			b[i] = uint16(region)
		}
		m.pure[region] = &split{draw: &b, sum: uint64(region)}
	}
	return m.pure[region]
}

// split is how the clients of a cell are divided.
type split struct {
	draw  *buckets // by the unit
	turns *buckets // by the unit and the time, nil if all get the same
	sum   uint64   // a hash of how many buckets each region has, by which it has these
}

// liking is how much a bucket likes a region in rendezvous hashing (Thaler and
// Ravishankar, 1998): a hash, whose lowest byte says which bucket, counted from the last,
// so that of equal ones the lower bucket is first. Numbers are sorted several times as fast
// as pairs.
type liking uint64

func (l liking) bucket() int { return rowEntries - 1 - int(l%rowEntries) }

// assign merges the regions' likings, each list in falling order, and stops when every
// bucket has its region. Of equal ones the lower region is first.
func (m *rowMaker) assign(n counts) *buckets {
	type taker struct {
		region uint16
		room   int
		likes  []liking
	}
	var all []taker
	for i, c := range n {
		if c > 0 {
			all = append(all, taker{uint16(i), c, m.likes(i)})
		}
	}
	var out buckets
	var taken [rowEntries]bool
	for len(all) > 0 {
		best := 0
		for i := range all {
			for taken[all[i].likes[0].bucket()] {
				all[i].likes = all[i].likes[1:] // never the last: there is room, so a bucket is free
			}
			if all[i].likes[0] > all[best].likes[0] {
				best = i
			}
		}
		t := &all[best]
		bucket := t.likes[0].bucket()
		taken[bucket], out[bucket] = true, t.region
		if t.room--; t.room == 0 {
			all = slices.Delete(all, best, best+1)
		}
	}
	return &out
}

// likes are all buckets by how much they like a region.
func (m *rowMaker) likes(region int) []liking {
	if s, ok := m.liked[region]; ok {
		return s
	}
	s := make([]liking, rowEntries)
	id := make(key, 0, keySize).str(string(m.ids[region]))
	for b := range s {
		score := id.num(uint64(b)).sum()
		s[b] = liking(score - score%rowEntries + uint64(rowEntries-1-b))
	}
	slices.Sort(s)
	slices.Reverse(s)
	m.liked[region] = s
	return s
}
