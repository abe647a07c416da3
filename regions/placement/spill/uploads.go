package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/speed"
)

// leastTimedBytes is the size from which an upload shows the speed of its link. A smaller one takes a round trip or two at any speed.
const leastTimedBytes = 32 << 10

// upload is a body on its way to another region.
type upload struct {
	bytes           int
	sent            time.Time
	deliveredBefore int64
}

// uploads measures the speed of a link. Loss and distance limit each upload by itself, and the link's rate limits all together.
type uploads struct {
	alone, together speed.Meter // time per byte of one upload, and per byte of all uploads that finished meanwhile
	timed           time.Time   // when the latest sample was taken
	delivered       int64
	pending         []*upload
	confirms        bool // the region confirms the receipt of each body, which it does not behind a proxy
}

// begin records the start of an upload, and reports whether that is pending until the region confirms it.
func (u *uploads) begin(now time.Time, up *upload, bytes int) bool {
	*up = upload{bytes: bytes, sent: now, deliveredBefore: u.delivered}
	if bytes < leastTimedBytes || !u.confirms {
		return false
	}
	u.pending = append(u.pending, up)
	return true
}

// remove reports whether an upload was pending.
func (u *uploads) remove(up *upload) bool {
	i := slices.Index(u.pending, up)
	if i >= 0 {
		u.pending = slices.Delete(u.pending, i, i+1)
	}
	return i >= 0
}

// finish records that the region has confirmed an upload, which takes a round trip.
func (u *uploads) finish(now time.Time, up upload, rtt time.Duration) {
	u.confirms = true
	if up.bytes < leastTimedBytes {
		return
	}
	u.timed = now
	u.delivered += int64(up.bytes)
	took := max(now.Sub(up.sent)-rtt, time.Millisecond)
	u.alone.Add(float64(up.bytes), took)
	u.together.Add(float64(u.delivered-up.deliveredBefore), took)
}

// usual returns how long uploads of that size have taken beyond a round trip, or 0 if the link has not been timed.
func (u *uploads) usual(bytes int) time.Duration { return seconds(float64(bytes) * u.alone.Pace()) }

// expected is like usual, but allows for the uploads under way. Those share the link, and a late one shows that it has become slower.
func (u *uploads) expected(now time.Time, bytes int, rtt time.Duration) time.Duration {
	pace, ahead := u.alone.Pace(), 0
	for _, up := range u.pending {
		pace = max(pace, (now.Sub(up.sent)-rtt).Seconds()/float64(up.bytes))
		ahead += min(up.bytes, bytes) // the link divides its rate evenly
	}
	return seconds(max(float64(bytes)*pace, float64(bytes+ahead)*u.together.Pace()))
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
