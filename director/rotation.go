package director

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// A resolver that sends no client subnet stands for many clients, so its answers rotate among the cell's regions. The
// cell's 256 buckets form a row in which each region has a number proportional to its share. Each interval
// ([TurnEvery]) advances stride buckets along the row and returns the regions at that bucket and half a row away. Any
// short run of answers therefore approximates the planned shares. Of all odd strides, 69 deviates least from the
// planned shares over runs of 2 to 120 answers, whether clients use both regions or only the first. As in a Weyl
// sequence, both stride and 2*stride are far from all simple fractions of the row.
const (
	stride = 69
	half   = rowEntries / 2
)

// rotationOrder returns the buckets in rotation order. It first gives each region a contiguous range of buckets and
// then visits them in steps of stride, so a small change of shares leaves the answers of most intervals unchanged.
func rotationOrder(n counts) *buckets {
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

// isWeighted reports whether an operator's weight or the host's policy divides a cell in set proportions.
func (p *planner) isWeighted(s *Service, cell int, f *flow) bool {
	var weights []core.Permille
	for r, weight := range p.weights {
		if f.usable[r] && weight > 0 {
			weights = append(weights, weight)
		}
	}
	if len(slices.Compact(weights)) > 1 {
		return true
	}
	if !s.hasPolicy() {
		return false
	}
	// A policy that divides the cell although no two regions are equally far does so by weight.
	parts := s.host.Policy.Choose(&policy.Asker{
		Cell: p.in.Cells[cell].ID,
		Left: func(id core.RegionID) bool {
			r := indexOf(p.places, id)
			return r >= 0 && f.usable[r]
		},
		Away: func(id core.RegionID) core.Micros {
			r := indexOf(p.places, id)
			return p.rtt[cell][r] + tieBreak*core.Micros(r)
		},
	})
	return len(slices.DeleteFunc(parts, func(x policy.Part) bool { return x.Share == 0 })) > 1
}

// tieBreak is the smallest difference between two RTTs that no policy's bias rounds away.
const tieBreak core.Micros = 100

// Turn returns the number of the rotation interval that contains now, starting at 1.
func Turn(now time.Time) uint64 { return 1 + uint64(max(0, now.UnixNano())/int64(TurnEvery)) }

// TurnBegan returns the start of a rotation interval.
func TurnBegan(turn uint64) time.Time { return time.Unix(0, int64(turn-1)*int64(TurnEvery)) }

// TurnBucket returns a client prefix's bucket in a rotation interval.
func TurnBucket(model core.ModelName, unit netip.Prefix, turn uint64) int {
	return turnOf(Bucket(model, unit), turn)
}

func turnOf(bucket int, turn uint64) int { return int((uint64(bucket) + turn) % rowEntries) }
