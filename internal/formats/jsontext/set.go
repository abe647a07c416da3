package jsontext

// Set is a set of ASCII bytes. A byte's low four bits select an entry, and its high four bits select a bit there.
type Set [16]byte

// NewSet returns the set of the given ASCII bytes.
func NewSet(members string) *Set {
	s := new(Set)
	for _, c := range []byte(members) {
		s[c&15] |= 1 << (c >> 4)
	}
	return s
}

// Has reports whether c is in the set.
func (s *Set) Has(c byte) bool { return s[c&15]>>(c>>4)&1 == 1 }

// Run returns the length of the longest prefix of p whose bytes are in the set.
func (s *Set) Run(p []byte) int {
	n := 0
	if hasVectors && len(p) >= 32 && s.Has(p[0]) {
		n = skipSet(p, s)
	}
	for n < len(p) && s.Has(p[n]) {
		n++
	}
	return n
}
