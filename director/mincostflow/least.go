package mincostflow

// Nearest is the maximum length of a failover order. Once a client has failed at this many regions, trying one more is
// unlikely to help.
const Nearest = 16

// Least keeps the smallest of the keys added to it. The low 16 bits of a key are a region index, which breaks ties.
type Least struct{ keys []uint64 }

// NewLeast returns a Least that keeps n keys.
func NewLeast(n int) Least { return Least{make([]uint64, 0, n)} }

// Add inserts a key, dropping the largest if l is full.
func (l *Least) Add(key uint64) {
	if len(l.keys) < cap(l.keys) {
		l.keys = append(l.keys, key)
	} else if key >= l.keys[len(l.keys)-1] {
		return
	}
	i := len(l.keys) - 1
	for ; i > 0 && key < l.keys[i-1]; i-- {
		l.keys[i] = l.keys[i-1]
	}
	l.keys[i] = key
}

// Take appends the region indices in key order and resets l.
func (l *Least) Take(to []uint16) []uint16 {
	if to == nil {
		to = make([]uint16, 0, len(l.keys))
	}
	for _, key := range l.keys {
		to = append(to, uint16(key))
	}
	l.keys = l.keys[:0]
	return to
}
