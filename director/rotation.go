package director

import (
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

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
