package answer_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
)

// errorFrame returns an error response.
func errorFrame(t testing.TB, text string) []byte {
	return frame(t, &inferencepb.ModelStreamInferResponse{ErrorMessage: text, InferResponse: &response{Id: "a"}})
}

// texts returns the errors found in a chunked response.
func texts(parts ...[]byte) (all []string) {
	var t answer.Told
	for _, p := range parts {
		for _, e := range t.Hear(p) {
			all = append(all, e.Text)
		}
	}
	return all
}

func TestErrorsAreExtracted(t *testing.T) {
	long := strings.Repeat("long ", 1000)
	for _, c := range []struct {
		name   string
		stream []byte
		want   []string
	}{
		{"none", slices.Concat(textFrame(t, "a", "x", false), textFrame(t, "a", "y", true)), nil},
		{"between others", slices.Concat(textFrame(t, "a", "x", false), errorFrame(t, "one"), textFrame(t, "b", "y", true), errorFrame(t, "two")), []string{"one", "two"}},
		{"behind a large one", slices.Concat(textFrame(t, "a", long, false), errorFrame(t, "one")), []string{"one"}},
		{"compressed", slices.Concat([]byte{1, 0, 0, 0, 3, 0x0a, 1, 'x'}, errorFrame(t, "one")), []string{"one"}},
		{"empty", slices.Concat([]byte{0, 0, 0, 0, 0}, errorFrame(t, "one")), []string{"one"}},
		{"its length is missing", []byte{0, 0, 0, 0, 2, 0x0a, 0xff}, nil},
		{"cut", errorFrame(t, "one")[:8], nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := texts(c.stream); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
	if got := texts(errorFrame(t, long)); len(got) != 1 || !strings.HasPrefix(long, got[0]) || len(got[0]) < 1000 || len(got[0]) > 1024 {
		t.Errorf("an error of %d bytes was reported with %d", len(long), len(strings.Join(got, "")))
	}
}

// FuzzTold checks that the result does not depend on read boundaries.
func FuzzTold(f *testing.F) {
	f.Add(slices.Concat(textFrame(f, "a", "x", false), errorFrame(f, "one"), textFrame(f, "a", "y", true)), uint16(3), uint16(40))
	f.Add([]byte{0, 0xff, 0xff, 0xff, 0xff, 0x0a, 2}, uint16(5), uint16(6))
	f.Fuzz(func(t *testing.T, stream []byte, i, j uint16) {
		a, b := min(int(i), len(stream)), min(int(j), len(stream))
		if a > b {
			a, b = b, a
		}
		whole, parts := texts(bytes.Clone(stream)), texts(stream[:a], stream[a:b], stream[b:])
		if !slices.Equal(whole, parts) {
			t.Fatalf("%q yields %q, in parts %q", stream, whole, parts)
		}
	})
}
