package link

import (
	"cmp"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Link models one direction between two sites. It enforces the rate limit and packet
// order, and keeps counters. It is not safe for concurrent use.
type Link struct {
	shape Shape
	rng   *rand.Rand
	// free is when the link finishes transmitting its backlog. last is the arrival time of
	// the latest in-order packet.
	free, last time.Duration
	counts     Counts
}

// Counts holds a link's cumulative counters.
type Counts struct {
	// Packets and Bytes count all traffic offered to the link.
	Packets uint64 `json:"packets"`
	Bytes   uint64 `json:"bytes"`
	// Cut, Full and Lost count packets dropped by a partition, a full queue and random loss.
	Cut  uint64 `json:"cut"`
	Full uint64 `json:"full"`
	Lost uint64 `json:"lost"`
	// Duplicated counts packets delivered twice, and Reordered those held back.
	Duplicated uint64 `json:"duplicated"`
	Reordered  uint64 `json:"reordered"`
}

// New returns an idle link that takes all its randomness from rng.
func New(s Shape, rng *rand.Rand) *Link { return &Link{shape: s, rng: rng} }

// Shape returns the current settings.
func (l *Link) Shape() Shape { return l.shape }

// Set changes the settings for future packets. Packets in flight keep their arrival times
// and are not overtaken, even if the delay shrinks.
func (l *Link) Set(s Shape) { l.shape = s }

// Counts returns the current counters.
func (l *Link) Counts() Counts { return l.counts }

// Refused counts a packet that [Link.Send] accepted but the caller had no room to queue.
func (l *Link) Refused() { l.counts.Full++ }

// Fate is the outcome for a packet: when it arrives, and in how many copies. Copies is zero for a
// dropped packet.
type Fate struct {
	At     time.Duration
	Copies int
}

// Send decides the outcome for a packet of size bytes sent at now, a monotonic time with
// any origin.
func (l *Link) Send(size int, now time.Duration) Fate {
	drawn := l.draw()
	l.counts.Packets++
	l.counts.Bytes += uint64(size)
	if l.shape.Cut {
		l.counts.Cut++
		return Fate{}
	}
	sent, ok := l.transmit(size, now)
	if !ok {
		l.counts.Full++
		return Fate{}
	}
	if drawn.loss < l.shape.Loss { // lost after transmission, so it still used bandwidth
		l.counts.Lost++
		return Fate{}
	}
	at := max(sent+l.shape.Delay+drawn.jitterOf(l.shape.Jitter), l.last)
	if drawn.reorder < l.shape.Reorder {
		l.counts.Reordered++
		at += reorderDelay(l.shape.Delay)
	} else {
		l.last = at
	}
	if drawn.duplicate < l.shape.Duplicate {
		l.counts.Duplicated++
		return Fate{At: at, Copies: 2}
	}
	return Fate{At: at, Copies: 1}
}

// reorderDelay returns the extra delay of a reordered packet: half the one-way delay, and at least
// 1 ms. Half the one-way delay is a quarter of the RTT, about as long as TCP waits before it treats
// a gap as loss (RFC 8985, section 6.2), so TCP retransmits some reordered packets and tolerates
// others. The minimum gives other packets time to overtake on links with little delay.
func reorderDelay(delay time.Duration) time.Duration { return max(delay/2, time.Millisecond) }

// transmit returns when a packet finishes transmission, or false if it is dropped. The link sends
// one packet at a time at its rate, without bursts. Other packets wait in a queue, and a new packet
// is dropped if it would wait longer than the queue's limit. An idle link accepts any packet.
func (l *Link) transmit(size int, now time.Duration) (sent time.Duration, ok bool) {
	if l.shape.Rate == 0 {
		return now, true
	}
	begin := max(now, l.free)
	if begin-now > cmp.Or(l.shape.Queue, DefaultQueue) {
		return 0, false
	}
	const bitsPerByte = 8
	l.free = begin + time.Duration(int64(size)*bitsPerByte*int64(time.Second)/int64(l.shape.Rate))
	return l.free, true
}

// draws holds the random values drawn for one packet. All are drawn regardless of the settings, so
// that a seed drops the same packets with or without jitter.
type draws struct {
	loss, duplicate, reorder Share
	jitter                   uint64 // fraction of 2^64
}

func (l *Link) draw() draws {
	return draws{share(l.rng), share(l.rng), share(l.rng), l.rng.Uint64()}
}

// share returns a uniform value in [0, Whole).
func share(rng *rand.Rand) Share {
	high, _ := bits.Mul64(rng.Uint64(), uint64(Whole))
	return Share(high)
}

// jitterOf returns a uniform duration in [0, limit).
func (c draws) jitterOf(limit time.Duration) time.Duration {
	high, _ := bits.Mul64(c.jitter, uint64(limit))
	return time.Duration(high)
}
