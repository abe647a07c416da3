package prefix

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

const (
	// firstBlock is the length of a prompt's first blocks in bytes: two KV cache blocks of 16
	// tokens. A shorter match saves too little to matter.
	firstBlock = 128

	// growth sets the length of later blocks: each is 1/growth of the text before it, once that
	// exceeds firstBlock. The length of a match is then known to within 6%, and a 1 MiB prompt has
	// only 118 blocks.
	growth = 16

	// maxBlocks is the most blocks hashed per prompt. They cover about 140 MiB; text beyond that is
	// ignored.
	maxBlocks = 200
)

// ends[n] is the total length of the first n blocks.
var ends = func() (out [maxBlocks + 1]int) {
	for n := 1; n < len(out); n++ {
		out[n] = out[n-1] + max(firstBlock, out[n-1]/growth)
	}
	return out
}()

// Bytes returns the total length of a prompt's first n blocks.
func Bytes(n int) int { return ends[min(n, maxBlocks)] }

// Hasher is an io.Writer that splits a prompt into blocks. The zero value is ready to use.
type Hasher struct {
	digest  xxhash.Digest
	written int
	blocks  []uint64
}

// Expect makes room for the blocks of a prompt of at most size bytes.
func (h *Hasher) Expect(size int) {
	n, _ := slices.BinarySearch(ends[1:], size+1)
	h.blocks = slices.Grow(h.blocks, n)
}

// Write adds the next bytes of the prompt. It never fails.
func (h *Hasher) Write(p []byte) (int, error) {
	if h.written == 0 {
		h.digest.Reset()
	}
	for rest := p; len(rest) > 0 && len(h.blocks) < maxBlocks; {
		end := ends[len(h.blocks)+1]
		n := min(len(rest), end-h.written)
		_, _ = h.digest.Write(rest[:n]) // never fails
		h.written, rest = h.written+n, rest[n:]
		if h.written == end {
			h.blocks = append(h.blocks, h.digest.Sum64())
		}
	}
	return len(p), nil
}

// Blocks returns one hash per complete block. Each hash covers the prompt from its start to the end
// of that block, so one equal hash means that two prompts are equal up to there.
func (h *Hasher) Blocks() []uint64 {
	if len(h.blocks) == 0 {
		return nil
	}
	return h.blocks
}
