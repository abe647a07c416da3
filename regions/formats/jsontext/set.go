package jsontext

// Set is a set of bytes.
type Set [256]bool

// NewSet returns the set of the given bytes.
func NewSet(members string) *Set {
	s := new(Set)
	for _, c := range []byte(members) {
		s[c] = true
	}
	return s
}

// Has reports whether c is in the set.
func (s *Set) Has(c byte) bool { return s[c] }

// Run returns the length of the longest prefix of p whose bytes are in the set.
func (s *Set) Run(p []byte) int {
	for n, c := range p {
		if !s[c] {
			return n
		}
	}
	return len(p)
}
