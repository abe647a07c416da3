package prompthash

import (
	"slices"
	"strings"
	"testing"
)

// FuzzPieces checks that the hashes do not depend on how a text is split into writes.
func FuzzPieces(f *testing.F) {
	for size := range uint8(30) {
		f.Add(`[{"type":"text","text":"say \"a\\\", \u00e9 and \\"},"",12, true,"x-anthropic-billing-header: \"1"]`, size)
	}
	f.Add("\"\\u12\"\"\x01\\x\"", uint8(1))
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		data := []byte(strings.Repeat(text, 1+400/(1+len(text))))
		var whole, pieces Hasher
		_, _ = whole.Write(data)
		for piece := range slices.Chunk(data, 1+int(size)) {
			_, _ = pieces.Write(piece)
		}
		if !slices.Equal(whole.Blocks(), pieces.Blocks()) {
			t.Errorf("got %x in pieces, and %x at once", pieces.Blocks(), whole.Blocks())
		}
	})
}
