// Package relay implements the broadcast queue, which selects the messages for each gossip
// packet.
//
// Only the newest version of each message is kept. It is retransmitted a number of times
// logarithmic in the member count, enough to reach nearly everyone, and then dropped. The
// queue has no clock, locking or I/O.
package relay

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Class is a message's priority. Lower values are sent first.
type Class uint8

// These are the priority classes. The first message of a packet comes from each
// class in turn, so that no class starves.
const (
	Control Class = iota // planner state, overrides and certificates
	Digest               // status digests
	Other                // everything else, including kinds from newer versions
	classes
)

// Name identifies a message across versions.
type Name struct {
	Role   string // role of the signer's certificate
	Kind   int32
	Origin string
	Key    string
}

// Message is one version of a record to broadcast.
type Message struct {
	Name           Name
	Class          Class
	Epoch, Version uint64
	Raw            []byte // must not be modified
	// Heard is the time from which the message's age is measured.
	Heard time.Time
}

// Passed is a message selected by [Queue.Take].
type Passed struct {
	Raw []byte
	// Age is the time elapsed since Message.Heard.
	Age time.Duration
}

// Limits bounds the size of a [Queue] and how often it sends each message.
type Limits struct {
	// Retransmit is a multiplier: each message is sent Retransmit·max(2, ceil(log10(members+1)))
	// times.
	Retransmit int
	// MaxSize is the maximum message size in bytes.
	MaxSize int
	// MaxCount is the maximum number of queued messages.
	MaxCount int
}

// ErrOld is returned for a version that is not newer than the queued one.
var ErrOld = errors.New("the same or a newer version is already queued")

// ErrFull is returned when the queue is full and no message can be evicted.
var ErrFull = errors.New("the relay queue is full")

// SizeError is returned for a message above MaxSize bytes, which would never fit in a packet.
type SizeError struct{ Size, Most int }

// Error implements the error interface.
func (e *SizeError) Error() string {
	return fmt.Sprintf("message of %d bytes exceeds the relay limit of %d", e.Size, e.Most)
}

// Queue holds messages until they reach their retransmit limit. It is not safe for concurrent
// use.
type Queue struct {
	limits  Limits
	entries map[Name]*entry
	last    uint64 // number of the newest entry
	turn    Class  // class that leads the next packet
}

type entry struct {
	Message
	number uint64 // insertion order
	sent   int    // transmissions so far
}

// New returns an empty queue.
func New(l Limits) *Queue {
	return &Queue{limits: l, entries: map[Name]*entry{}}
}

// Len returns the number of queued messages.
func (q *Queue) Len() int { return len(q.entries) }

// Put queues m, replacing any older version. The queue does not remember fully transmitted
// messages, so callers must filter out stale versions.
//
// If the queue is full, Put evicts a message of lower priority, or one of equal priority that
// has already been sent. The error is ErrOld, ErrFull or a *SizeError.
func (q *Queue) Put(m Message) error {
	m.Class = min(m.Class, classes-1)
	if len(m.Raw) > q.limits.MaxSize {
		return &SizeError{Size: len(m.Raw), Most: q.limits.MaxSize}
	}
	if old := q.entries[m.Name]; old != nil {
		if cmp.Or(cmp.Compare(m.Epoch, old.Epoch), cmp.Compare(m.Version, old.Version)) <= 0 {
			return ErrOld
		}
	} else if len(q.entries) >= q.limits.MaxCount && !q.evict(m.Class) {
		return ErrFull
	}
	q.last++
	q.entries[m.Name] = &entry{Message: m, number: q.last}
	return nil
}

// evict tries to make room for a message of the given class and reports whether it did. It removes a
// message of the lowest priority. Among those it picks the one that has been sent most often, and then
// the oldest.
func (q *Queue) evict(to Class) bool {
	var least *entry
	for _, e := range q.entries {
		if least == nil || cmp.Or(cmp.Compare(e.Class, least.Class), cmp.Compare(e.sent, least.sent), cmp.Compare(least.number, e.number)) > 0 {
			least = e
		}
	}
	if least == nil || least.Class < to || least.Class == to && least.sent == 0 {
		return false
	}
	delete(q.entries, least.Name)
	return true
}

// Take returns the messages for one packet of limit bytes, counting overhead bytes per
// message. members is the cluster size.
//
// The first message comes from each class in rotation, so a flood in one class cannot starve
// the others. The rest are ordered by priority, then fewest transmissions, then age.
func (q *Queue) Take(now time.Time, members, overhead, limit int) []Passed {
	waiting := slices.SortedFunc(maps.Values(q.entries), func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.Class, b.Class), cmp.Compare(a.sent, b.sent), cmp.Compare(a.number, b.number))
	})
	var out []Passed
	times := q.limits.retransmitLimit(members)
	fits := func(e *entry) bool { return e != nil && len(e.Raw)+overhead <= limit }
	take := func(e *entry) {
		limit -= len(e.Raw) + overhead
		out = append(out, Passed{Raw: e.Raw, Age: max(0, now.Sub(e.Heard))})
		if e.sent++; e.sent >= times {
			delete(q.entries, e.Name)
		}
	}
	for k := range classes {
		class := (q.turn + k) % classes
		i := slices.IndexFunc(waiting, func(e *entry) bool { return e.Class == class && fits(e) })
		if i >= 0 {
			take(waiting[i])
			waiting[i] = nil
			q.turn = (class + 1) % classes
			break
		}
	}
	for _, e := range waiting {
		if fits(e) {
			take(e)
		}
	}
	return out
}

// retransmitLimit returns how many times each message is sent in a cluster of the given size. If each
// recipient relays a message k times, the fraction x of members that never receive it satisfies x =
// e^(-k(1-x)), which gives one in five for k = 2 and one in fifty for k = 4. Even a small cluster needs
// the higher value, so the result is never less than 2·Retransmit.
func (l *Limits) retransmitLimit(members int) int {
	digits := 2
	for reach := 100; reach < members+1; reach *= 10 {
		digits++
	}
	return l.Retransmit * digits
}
