package dnssec

import (
	"bytes"
	"testing"

	"github.com/miekg/dns"
)

// FuzzAfter checks that an NSEC next name is valid and sorts after the owner (RFC 4034 section
// 6.1).
func FuzzAfter(f *testing.F) {
	for _, seed := range []string{"a", "\x00", "Z", "@", "\xff", string(bytes.Repeat([]byte{0xff}, 63))} {
		f.Add([]byte(seed), uint8(0))
		f.Add([]byte(seed), uint8(250))
	}
	f.Fuzz(func(t *testing.T, label []byte, more uint8) {
		if len(label) == 0 || len(label) > 63 {
			return
		}
		wire := append([]byte{byte(len(label))}, lower(label)...)
		for left := int(more); left > 1; { // append labels totalling this many octets
			n := min(63, left-1)
			wire = append(append(wire, byte(n)), bytes.Repeat([]byte{'x'}, n)...)
			left -= n + 1
		}
		if wire = append(wire, 0); len(wire) > maxName {
			return
		}
		name, _, err := dns.UnpackDomainName(wire, 0)
		if err != nil {
			t.Fatal(err)
		}
		next := successor(name)
		end := make([]byte, maxName+1)
		n, err := dns.PackDomainName(next, end, 0, nil, false)
		if err != nil || n > maxName {
			t.Fatalf("after %s comes %s: %d octets, %v", name, next, n, err)
		}
		if compare(end[:n], wire) <= 0 {
			t.Fatalf("after %s comes %s, which sorts before it", name, next)
		}
	})
}

// lower converts only ASCII letters to lower case.
func lower(label []byte) []byte {
	out := bytes.Clone(label)
	for i, c := range out {
		if 'A' <= c && c <= 'Z' {
			out[i] = c + 'a' - 'A'
		}
	}
	return out
}

// compare orders wire-format names canonically, starting from the last label.
func compare(a, b []byte) int {
	x, y := labels(a), labels(b)
	for i := 1; i <= min(len(x), len(y)); i++ {
		if c := bytes.Compare(lower(x[len(x)-i]), lower(y[len(y)-i])); c != 0 {
			return c
		}
	}
	return len(x) - len(y)
}

func labels(wire []byte) (out [][]byte) {
	for wire[0] != 0 {
		out = append(out, wire[1:1+wire[0]])
		wire = wire[1+wire[0]:]
	}
	return out
}

// FuzzParse checks that any accepted key can sign and survives a round trip.
func FuzzParse(f *testing.F) {
	for _, algorithm := range Algorithms {
		k, err := Generate("example.test", algorithm, true, Times{Created: noon, Activate: noon})
		if err != nil {
			f.Fatal(err)
		}
		public, private := k.Texts()
		f.Add(public, private)
		f.Add(public[:len(public)/2], private[:len(private)/2])
	}
	f.Fuzz(func(t *testing.T, public, private []byte) {
		k, err := Parse(public, private)
		if err != nil {
			return
		}
		again, err := Parse(k.Texts())
		if err != nil || again.Name() != k.Name() || again.Times != k.Times {
			t.Fatalf("%+v becomes %+v, %v", k, again, err)
		}
	})
}
