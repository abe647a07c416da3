package clientstats

// interner assigns dense, reference-counted indices to keys, so data about them can live in slices. Unreferenced
// indices stay valid until the next [interner.sweep] and are then reused.
type interner[K comparable, V any] struct {
	of   map[K]uint32
	rows []row[K, V]
	// free lists reusable indices; idle lists those whose count reached zero since the last sweep.
	free, idle []uint32
}

type row[K comparable, V any] struct {
	key   K
	refs  int32 // reference count, or gone for a free index
	value V
}

const gone = -1

// acquire returns key's index and increments its reference count.
func (t *interner[K, V]) acquire(key K) uint32 {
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
	t.rows[n].refs++
	return n
}

func (t *interner[K, V]) release(n uint32) {
	if t.rows[n].refs--; t.rows[n].refs == 0 {
		t.idle = append(t.idle, n)
	}
}

// sweep frees unreferenced indices.
func (t *interner[K, V]) sweep() {
	for _, n := range t.idle {
		if t.rows[n].refs == 0 {
			delete(t.of, t.rows[n].key)
			t.rows[n] = row[K, V]{refs: gone}
			t.free = append(t.free, n)
		}
	}
	t.idle = t.idle[:0]
}
