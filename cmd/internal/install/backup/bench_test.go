package backup

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// BenchmarkWrite saves usage records, which compress well, and totals, which are compressed already.
func BenchmarkWrite(b *testing.B) {
	const size = 16 << 20
	var records bytes.Buffer
	random := rand.NewChaCha8([32]byte{})
	for r := rand.New(random); records.Len() < size; {
		fmt.Fprintf(&records, `{"id":"%016x","key":"key-%d","team":"lab","model":"llama","region":"eu-west","outcome":"served","input":%d,"output":%d}`+"\n",
			r.Uint64(), r.IntN(10_000), r.IntN(8000), r.IntN(500))
	}
	totals := make([]byte, size)
	_, _ = random.Read(totals) // never fails
	for name, data := range map[string][]byte{"records": records.Bytes(), "totals": totals} {
		b.Run(name, func(b *testing.B) {
			file := filepath.Join(b.TempDir(), name)
			if err := os.WriteFile(file, data, 0o600); err != nil {
				b.Fatal(err)
			}
			b.SetBytes(size)
			for b.Loop() {
				if err := (Files{name: file}).Write(io.Discard); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
