package jsontext

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// TestStringRun puts every byte at every position of the words, vectors and tail of a string.
func TestStringRun(t *testing.T) {
	for _, filler := range []string{"x", "!", "]", "\x80", "\xa2", "\xdc"} {
		for c := range 256 {
			for at := range 110 {
				p := []byte(strings.Repeat(filler, 110))
				p[at] = byte(c)
				want := len(p)
				if c == '"' || c == '\\' || c < ' ' {
					want = at
				}
				if got := StringRun(p); got != want {
					t.Fatalf("StringRun(%q) = %d, want %d", p, got, want)
				}
			}
		}
	}
	for text, want := range map[string]int{`a\n\"\u00e9b"`: 12, `a\`: 1, `a\u00e`: 1, `a\u00eg`: 1, `a\x`: 1, `\\"`: 2, ``: 0} {
		if got := StringRun([]byte(text)); got != want {
			t.Errorf("StringRun(%q) = %d, want %d", text, got, want)
		}
	}
}

// TestStringRunEscapes ends runs of backslashes with every byte, at every position around the end of a vector.
func TestStringRunEscapes(t *testing.T) {
	for slashes := 1; slashes <= 5; slashes++ {
		for c := range 256 {
			for at := 8; at < 80; at++ {
				p := []byte(strings.Repeat("x", 160))
				last := at + copy(p[at:], strings.Repeat(`\`, slashes))
				p[last] = byte(c)
				want, escaped := len(p), slashes%2 == 1
				switch {
				case escaped && !strings.ContainsRune(`"\/bfnrt`, rune(c)):
					want = last - 1
				case !escaped && (c == '"' || c == '\\' || c < ' '):
					want = last
				}
				if got := StringRun(p); got != want {
					t.Fatalf("StringRun(%q) = %d, want %d", p, got, want)
				}
			}
		}
	}
}

func TestSetRun(t *testing.T) {
	const alphabet = `ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/\`
	set := NewSet(alphabet)
	for c := range 256 {
		for at := range 100 {
			p := []byte(alphabet + alphabet)[:100]
			p[at] = byte(c)
			want := len(p)
			if strings.IndexByte(alphabet, byte(c)) < 0 {
				want = at
			}
			if got := set.Run(p); got != want {
				t.Fatalf("Run(%q) = %d, want %d", p, got, want)
			}
		}
	}
}

// FuzzStringRun compares long strings with a regular expression. The padding moves the text across the
// boundaries of vectors.
func FuzzStringRun(f *testing.F) {
	content := regexp.MustCompile(`^(?:[^"\\\x00-\x1f]|\\["\\/bfnrt]|\\u[[:xdigit:]]{4})*`)
	for pad := range uint8(80) {
		for _, text := range []string{`\n\n`, `\\n"`, `\\\n\"`, `\n"`, `\u00e9\nn\x`, `\`, `\t\"\\\/\b\f\r"`, strings.Repeat(`\`, 131) + `""`} {
			f.Add(text, pad, uint8(0))
			f.Add(text, pad, uint8(70))
		}
	}
	f.Fuzz(func(t *testing.T, text string, before, after uint8) {
		p := []byte(strings.Repeat("x", int(before)) + text + strings.Repeat("n", int(after)))
		if got, want := StringRun(p), len(content.Find(p)); got != want {
			t.Fatalf("StringRun(%q) = %d, want %d", p, got, want)
		}
	})
}

func valid(text []byte) bool { return SkipSpace(text, SkipValue(text, 0)) == len(text) }

func TestDepthIsBounded(t *testing.T) {
	nested := func(n int) []byte { return []byte(strings.Repeat("[", n) + strings.Repeat("]", n)) }
	if !valid(nested(maxDepth)) || valid(nested(maxDepth+1)) {
		t.Errorf("the limit is not %d levels", maxDepth)
	}
}

// FuzzSkipValue compares the scanner with encoding/json.
func FuzzSkipValue(f *testing.F) {
	for _, seed := range []string{
		` {"a" : [1, -0.5e+3, true, false, null, "b\n\u00e9"], "c": {}, "d": [ ]} `, `[1,]`, `{"a":1,}`, `{"a"}`, `{1:2}`, `[1}`,
		`01`, `1.`, `-`, `1e`, `-.5`, `.5`, `tru`, `"a`, "\"\t\"", `1 2`, ``, `[,1]`, `{"a":}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, want := valid(text), json.Valid(text); got != want && len(text) < 2*maxDepth {
			t.Fatalf("%q: valid is %v, want %v", text, got, want)
		}
	})
}
