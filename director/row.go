package director

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/director/market"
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

// In turns, each answer goes by stride buckets further along the row than the one before, and names the region
// there and the one that is half a row away. So of any few answers each region has about its part: of all odd
// strides this one errs least in 2 to 120 answers, for those who use both regions and for those who take the
// first alone. (It and its double are far from all simple fractions of the row, as in Weyl's sequences.)
const (
	stride = 69
	half   = rowEntries / 2
)

// inTurn has the buckets in the order of the turns, from a row in which all regions stand with their shares:
// when these change a little, most turns stay what they were.
func inTurn(n counts) *buckets {
	var row, out buckets
	at := 0
	for r, c := range n {
		for range c {
			row[at] = uint16(r)
			at++
		}
	}
	for i := range out {
		out[i] = row[i*stride%rowEntries]
	}
	return &out
}

// TurnEvery is for how long a resolver that stands for many clients gets the same answer,
// where clients of its place are divided: as long as the least TTL that resolvers keep to.
const TurnEvery = 5 * time.Second

// Turn is which answer such a resolver gets at a time.
func Turn(now time.Time) uint64 { return 1 + uint64(max(0, now.UnixNano())/int64(TurnEvery)) }

// TurnBegan is when a turn began.
func TurnBegan(turn uint64) time.Time { return time.Unix(0, int64(turn-1)*int64(TurnEvery)) }

// TurnBucket draws the bucket of a unit in a turn.
func TurnBucket(model regions.ModelName, unit netip.Prefix, turn uint64) int {
	return turnOf(Bucket(model, unit), turn)
}

func turnOf(bucket int, turn uint64) int { return int((uint64(bucket) + turn) % rowEntries) }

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

// ranking is the regions of a service in the order of failover, for each cell.
type ranking struct {
	by    []standing
	cells [][]uint16
}

// standing is what a region is ranked by beside its distance.
type standing struct {
	tier Tier
	wait regions.Micros
}

// rank orders the regions that have the service for each cell: by tier, then by
// distance and expected wait. The measured wait is in the order of failover
// only. In the split it would make all cells of a busy region jump at once and
// back; there, what waits counts as demand, and just the excess moves.
//
// Where all regions have the same models the apex stands as they do, and has the order of
// the last of them.
//
// By a host's policy, whose costs are others, each is ranked anew.
func (p *planner) rank(s *Service, cost [][]regions.Micros) [][]uint16 {
	by := make([]standing, len(s.Supply))
	for i, have := range s.Supply {
		by[i] = standing{have.Tier, have.Wait}
	}
	if !s.steered() && slices.Equal(by, p.ranked.by) {
		return p.ranked.cells
	}
	out := ranking{by: by, cells: make([][]uint16, len(p.in.Cells))}
	best := market.NewLeast(market.Nearest)
	for c := range p.in.Cells {
		out.cells[c] = order(by, cost[c], &best)
	}
	if !s.steered() {
		p.ranked = out
	}
	return out.cells
}

// mostCost is the highest cost that is told apart, some days: with it, a tier, a cost and a
// region are one number, which is compared several times as fast.
const mostCost regions.Micros = 1<<40 - 1

// order is the indices of the regions that have the service, the best first. Of many those that
// come last are left out.
func order(by []standing, away []regions.Micros, best *market.Least) []uint16 {
	for r, have := range by {
		if have.tier != Absent {
			best.Add(uint64(have.tier)<<56 | uint64(max(0, min(away[r]+have.wait, mostCost)))<<16 | uint64(uint16(r)))
		}
	}
	return best.Take(nil)
}

// scout sends the few scouts of a cell ([regions.Scout]) to the region that may be nearer to it than the one
// where all of its clients go, for all that is known, until they have measured how far it is. By the map alone
// a region that seems a little further than another would never be tried, however near it is.
//
// Both regions are to be as good as any, and the other one to have room for twice as much as the scouts are
// of all networks. Where an operator or a policy has a say in where clients go, nobody is sent.
func (p *planner) scout(s *Service, f *flow) {
	if p.bounds == nil || p.frozen || s.steered() || s.pinned >= 0 || s.best() != Fit {
		return
	}
	able := make([]bool, len(p.places))
	for i, x := range p.places {
		have := &s.Supply[i]
		able[i] = f.usable[i] && x.Verdict.State == Ready && x.Verdict.Aside == 0 && p.orders.Weighed(x.ID) == nil && have.Load < have.Target()
	}
	brought := make([]microSlots, len(p.places))
	for c := range s.rows {
		r := &s.rows[c]
		home := r.buckets[0]
		if p.bounds[c] == nil || !r.pure || !able[home] || p.bounds[c][home] < r.rtt[home] {
			continue
		}
		best, more := home, f.demand[c]/(regions.Scouts/2)
		for i, ok := range able {
			if ok && p.bounds[c][i] < p.bounds[c][best] && f.over(i, supplyTarget)+brought[i]+more <= 0 {
				best = uint16(i)
			}
		}
		if best != home {
			brought[best] += more
			r.scouts = best + 1
		}
	}
}

// Scout is where a client of the cell is sent whose unit is a scout, and whether it is one. For all others
// scope is the length of the largest block around the unit without any.
func (s *Split) Scout(unit netip.Prefix) (region uint16, scope int, scout bool) {
	if s.scouts == 0 {
		return 0, 0, false
	}
	scout, scope = regions.Scout(unit)
	return s.scouts - 1, scope, scout
}
