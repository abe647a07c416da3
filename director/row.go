package director

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// rowEntries is the number of hash buckets in a row, the table that maps one cell's clients to regions. 256 buckets
// give shares in steps of 0.4%, which is finer than the demand estimate, and take 512 bytes.
const rowEntries = 256

// buckets maps each bucket of a row to an index into Table.Regions.
type buckets [rowEntries]uint16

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
			continue // no remainder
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

// isTie reports whether all regions of a cell's split have the same cost.
func isTie(parts []part, cost []core.Micros) bool {
	return !slices.ContainsFunc(parts, func(x part) bool { return cost[x.Region] != cost[parts[0].Region] })
}

// rowMaker fills buckets from counts. It caches scores and rows, because most cells share a few rows.
type rowMaker struct {
	ids  []core.RegionID
	made map[string]*split
	pure []*split // by region
	// scoreCache caches each region's bucket scores in descending order.
	scoreCache map[int][]bucketScore
}

func newRowMaker(ids []core.RegionID) *rowMaker {
	return &rowMaker{ids: ids, made: map[string]*split{}, pure: make([]*split, len(ids)), scoreCache: map[int][]bucketScore{}}
}

// row assigns each region exactly its count of buckets, so that few clients move when the counts change. It goes
// through all (bucket, region) pairs by descending rendezvous hash score, and accepts a pair if the bucket is free
// and the region needs more. The result is a stable matching: changing a count by one displaces at most one bucket
// per region.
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
	if !slices.Contains(n, rowEntries) {
		b.turns = rotationOrder(n)
	}
	m.made[string(key)] = b
	return b
}

// one returns the row that sends all clients to one region, the common case.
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

// split holds the lookup tables that divide a cell's clients among regions.
type split struct {
	draw  *buckets // indexed by client prefix hash
	turns *buckets // indexed by prefix hash and time; nil for a single region
	sum   uint64   // hash of the bucket counts, which determine both tables
}

// bucketScore is a rendezvous hash score (Thaler and Ravishankar, 1998). The low byte holds the inverted bucket
// index, so ties favor the lower bucket. Packed integers sort several times faster than pairs.
type bucketScore uint64

func (l bucketScore) bucket() int { return rowEntries - 1 - int(l%rowEntries) }

// assign merges the regions' sorted score lists until every bucket has a region. Ties favor the lower region
// index.
func (m *rowMaker) assign(n counts) *buckets {
	type candidate struct {
		region uint16
		room   int
		scores []bucketScore
	}
	var all []candidate
	for i, c := range n {
		if c > 0 {
			all = append(all, candidate{uint16(i), c, m.scores(i)})
		}
	}
	var out buckets
	var taken [rowEntries]bool
	for len(all) > 0 {
		best := 0
		for i := range all {
			for taken[all[i].scores[0].bucket()] {
				all[i].scores = all[i].scores[1:] // cannot run out: a region with room implies a free bucket
			}
			if all[i].scores[0] > all[best].scores[0] {
				best = i
			}
		}
		t := &all[best]
		bucket := t.scores[0].bucket()
		taken[bucket], out[bucket] = true, t.region
		if t.room--; t.room == 0 {
			all = slices.Delete(all, best, best+1)
		}
	}
	return &out
}

// scores returns a region's score for every bucket, in descending order.
func (m *rowMaker) scores(region int) []bucketScore {
	if s, ok := m.scoreCache[region]; ok {
		return s
	}
	s := make([]bucketScore, rowEntries)
	id := make(key, 0, keySize).str(string(m.ids[region]))
	for b := range s {
		score := id.num(uint64(b)).sum()
		s[b] = bucketScore(score - score%rowEntries + uint64(rowEntries-1-b))
	}
	slices.Sort(s)
	slices.Reverse(s)
	m.scoreCache[region] = s
	return s
}
