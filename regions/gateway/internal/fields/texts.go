package fields

import "iter"

// Texts yields the offsets of the values that [Request.WriteText] writes.
func (r *Request) Texts(kind Kind) iter.Seq2[int64, int64] {
	return func(yield func(start, end int64) bool) {
		for _, t := range r.texts {
			if t.kind == kind && !yield(t.start, t.end) {
				return
			}
		}
	}
}
