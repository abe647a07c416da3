// Package sendqueue implements a coalescing send queue that keeps only the newest message per key.
package sendqueue

// Queue is a bounded queue ordered by when each key was first added. It is not safe for
// concurrent use. Create it with [New].
type Queue struct {
	capacity int
	order    []string // keys of pending, oldest first
	pending  map[string][]byte
}

// New returns a queue that holds up to room messages.
func New(room int) *Queue { return &Queue{capacity: room, pending: map[string][]byte{}} }

// Len returns the number of queued messages.
func (l *Queue) Len() int { return len(l.order) }

// Put queues m, replacing any message with the same key. It returns false if the queue is
// full.
func (l *Queue) Put(key string, m []byte) bool {
	if _, queued := l.pending[key]; !queued {
		if len(l.order) >= l.capacity {
			return false
		}
		l.order = append(l.order, key)
	}
	l.pending[key] = m
	return true
}

// Take removes and returns the next message, or nil if the queue is empty.
func (l *Queue) Take() []byte {
	if len(l.order) == 0 {
		return nil
	}
	key := l.order[0]
	m := l.pending[key]
	l.order = l.order[1:]
	delete(l.pending, key)
	return m
}
