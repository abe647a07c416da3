package client

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"

	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

func TestAnnouncedLargeBodyLeavesMemoryEarly(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const threshold, arrived = 1 << 20, 64 << 10
	for _, contentType := range []string{"application/json", "application/grpc"} {
		for size, inMemory := range map[int]bool{threshold: true, threshold + 1: false} {
			start := binary.BigEndian.AppendUint32([]byte{0}, uint32(size-5))
			start = append(start, make([]byte, arrived-len(start))...)
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
			r.Header.Set("Content-Type", contentType)
			if r.ProtoMajor, r.ContentLength = 2, int64(size); contentType == "application/grpc" {
				r.ContentLength = -1
			}
			b := &Body{stored: spool.Buffer{Threshold: threshold}}
			from := io.MultiReader(iotest.OneByteReader(bytes.NewReader(start[:7])), bytes.NewReader(start[7:]))
			if err := b.receive(r, from, Limits{Size: 2 * threshold, Buffer: threshold}); err != nil {
				t.Fatal(err)
			}
			if got := b.stored.Bytes() != nil; got != inMemory || !bytes.Equal(b.Bytes(), start) {
				t.Errorf("%s of %d bytes: %d were stored, in memory: %v", contentType, size, b.Length(), got)
			}
			b.Release()
		}
	}
}
