package sender

import (
	"slices"
	"time"
)

// A sender can cause errors, refusals and delays with its own requests. What only a few senders meet therefore does
// not count for all, as long as there is another sender.

// Few is the number of senders whose experience is not evidence about the others.
const Few = 2

// Doubted returns how many out of a number of senders are left out of a shared estimate.
func Doubted(senders int) int { return max(0, min(Few, senders-1)) }

// Recent remembers enough of the latest distinct senders to tell whether there are more than [Few].
type Recent [Few + 1]struct {
	by ID
	at time.Time
}

// Add records a sender.
func (r *Recent) Add(now time.Time, by ID) {
	i := 0
	for i < Few && r[i].by != by {
		i++
	}
	copy(r[1:], r[:i])
	r[0].by = by
	r[0].at = now
}

// Latest returns the sender that was added last.
func (r *Recent) Latest() ID { return r[0].by }

// InLatestFew reports whether a sender is among the [Few] that were added last.
func (r *Recent) InLatestFew(by ID) bool {
	for _, seen := range r[:Few] {
		if seen.by == by {
			return true
		}
	}
	return false
}

// Since returns the number of senders after a given time, up to Few+1.
func (r *Recent) Since(t time.Time) (n int) {
	for n < len(r) && r[n].by != Agent && r[n].at.After(t) {
		n++
	}
	return n
}

// logSize is the length of a full Log.
const logSize = 32

// PerSender is the most entries that one sender has in a [Log]. A client that floods the gateway therefore weighs little.
const PerSender = 6

// Log holds a value for each of the latest requests, oldest first.
type Log[T any] []Entry[T]

// Entry is the value of one request.
type Entry[T any] struct {
	By    ID
	At    time.Time
	Value T
}

// Add records a value, replacing the sender's oldest if it has its fill, or else the oldest of all.
func (l *Log[T]) Add(now time.Time, by ID, value T) {
	var own, oldest int
	for i, e := range slices.Backward(*l) {
		if e.By == by {
			own++
			oldest = i
		}
	}
	switch {
	case own >= PerSender:
		*l = slices.Delete(*l, oldest, oldest+1)
	case len(*l) >= logSize:
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, Entry[T]{by, now, value})
}

// BySender returns each sender's values from a given time on.
func (l *Log[T]) BySender(from time.Time) map[ID][]T {
	values := map[ID][]T{}
	for _, e := range *l {
		if !e.At.Before(from) {
			values[e.By] = append(values[e.By], e.Value)
		}
	}
	return values
}
