package jsontext

// Set is a set of bytes. It has 1 for each member, so that one branch can test several bytes.
type Set [256]uint8

// NewSet returns the set of the given bytes.
func NewSet(members string) *Set {
	s := new(Set)
	for _, c := range []byte(members) {
		s[c] = 1
	}
	return s
}

// Has reports whether c is in the set.
func (s *Set) Has(c byte) bool { return s[c] != 0 }

// Run returns the length of the longest prefix of p whose bytes are in the set.
func (s *Set) Run(p []byte) int {
	rest := p
	for len(rest) >= 8 && s[rest[0]]&s[rest[1]]&s[rest[2]]&s[rest[3]]&s[rest[4]]&s[rest[5]]&s[rest[6]]&s[rest[7]] != 0 {
		rest = rest[8:]
	}
	for len(rest) > 0 && s.Has(rest[0]) {
		rest = rest[1:]
	}
	return len(p) - len(rest)
}
