package census

// numbered gives what it is asked for numbers from 0 on, so that much can be said of it in slices. A number
// is kept for as long as somebody holds it, and then until the next [numbered.sweep]: there are never more
// than were held between two of those.
type numbered[K comparable, V any] struct {
	of   map[K]uint32
	rows []row[K, V]
	// free are numbers to give again, and idle those that nobody held at some time since the last sweep.
	free, idle []uint32
}

type row[K comparable, V any] struct {
	key   K
	held  int32 // by how many; gone if nobody has the number
	value V
}

const gone = -1

// hold gives the number of a key, for as long as it is not released as often as it was held.
func (t *numbered[K, V]) hold(key K) uint32 {
	n, known := t.of[key]
	if !known {
		if last := len(t.free) - 1; last >= 0 {
			n, t.free = t.free[last], t.free[:last]
		} else {
			n, t.rows = uint32(len(t.rows)), append(t.rows, row[K, V]{})
		}
		if t.of == nil {
			t.of = map[K]uint32{}
		}
		t.of[key], t.rows[n] = n, row[K, V]{key: key}
	}
	t.rows[n].held++
	return n
}

func (t *numbered[K, V]) release(n uint32) {
	if t.rows[n].held--; t.rows[n].held == 0 {
		t.idle = append(t.idle, n)
	}
}

// sweep forgets what nobody holds.
func (t *numbered[K, V]) sweep() {
	for _, n := range t.idle {
		if t.rows[n].held == 0 {
			delete(t.of, t.rows[n].key)
			t.rows[n] = row[K, V]{held: gone}
			t.free = append(t.free, n)
		}
	}
	t.idle = t.idle[:0]
}
