package answer

import (
	"bytes"
	"slices"
	"testing"
)

// FuzzLines checks that a client gets only whole lines, and the same ones however the stream is cut into reads.
func FuzzLines(f *testing.F) {
	f.Add([]byte(`{"response":"a b","done":false}`+"\n  "+`{"done":true,"eval_count":2}`+"\n"), uint8(0))
	f.Add([]byte(`{"error":"no"}`+"\n{}\n"), uint8(4))
	f.Add([]byte("{}\n"+`{"error":"no"}`+"\n{"), uint8(2))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var whole, pieces lines
		want := whole.Hear(stream)
		var got Heard
		for piece := range slices.Chunk(stream, int(size)+1) {
			if got = got.Then(pieces.Hear(piece)); got.Cut != nil {
				break
			}
		}
		if !bytes.Equal(got.Out, want.Out) || got.Told != want.Told || pieces.Usage() != whole.Usage() || pieces.ended != whole.ended {
			t.Errorf("in pieces %+v, and at once %+v", got, want)
		}
		if len(got.Out) > 0 && !pieces.partial && !bytes.HasSuffix(got.Out, []byte("\n")) {
			t.Errorf("%q ends inside a line", got.Out)
		}
	})
}
