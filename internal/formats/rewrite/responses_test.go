package rewrite_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
)

func withoutPrefix(messages []byte, size int) []byte {
	var out bytes.Buffer
	w := rewrite.WithoutPrefix{To: &out, Prefix: []byte("own-"), Path: []protowire.Number{2, 3}}
	for part := range slices.Chunk(messages, size) {
		_, _ = w.Write(part)
	}
	return out.Bytes()
}

func FuzzWithoutPrefix(f *testing.F) {
	f.Add([]byte("own-7"), uint32(0), uint8(0))
	f.Add([]byte(strings.Repeat("x", 126)), uint32(100<<10), uint8(200))
	f.Add(frameFields(fieldOf(2, "\x1a\x7fown-")), uint32(110), uint8(6))
	f.Fuzz(func(t *testing.T, id []byte, tensor uint32, size uint8) {
		if whole := withoutPrefix(id, len(id)+1); !bytes.Equal(whole, withoutPrefix(id, int(size)+1)) {
			t.Errorf("%q is edited differently in pieces", id)
		}
		responses := func(prefix string) []byte {
			response := slices.Concat(fieldOf(1, "own-model"), fieldOf(3, prefix+string(id)), fieldOf(6, strings.Repeat("t", int(tensor%(128<<10)))))
			message := frameFields(fieldOf(1, "own-error"), fieldOf(2, string(response)), fieldOf(3, "own-"))
			return slices.Concat(message, frameFields(), frameFields(fieldOf(2, string(fieldOf(3, "other")))), message)
		}
		if got := withoutPrefix(responses("own-"), int(size)+1); !bytes.Equal(got, responses("")) {
			t.Errorf("got %.200q", got)
		}
	})
}
