package spool

import (
	"io"
	"math/bits"
	"sync"
	"sync/atomic"
)

// block is memory that is reused when its last user releases it. A user that never does leaves it to
// the garbage collector. The methods accept a nil block.
type block struct {
	bytes []byte
	users atomic.Int32
}

// blocks holds unused blocks by the logarithm of their size, up to 1 MiB.
var blocks [21]sync.Pool

// newBlock returns a block of at least size bytes that has one user.
func newBlock(size int) *block {
	var b *block
	if class := bits.Len(uint(max(size, 256) - 1)); class >= len(blocks) {
		b = &block{bytes: make([]byte, size+size/4)}
	} else if b, _ = blocks[class].Get().(*block); b == nil {
		b = &block{bytes: make([]byte, 1<<class)}
	}
	b.users.Store(1)
	return b
}

func (b *block) retain() {
	if b != nil {
		b.users.Add(1)
	}
}

func (b *block) release() {
	if b == nil || b.users.Add(-1) > 0 {
		return
	}
	if class := bits.Len(uint(len(b.bytes) - 1)); class < len(blocks) {
		blocks[class].Put(b)
	}
}

// blockReader releases its block at the end of the content. Close does not, because net/http may call
// it during a read.
type blockReader struct {
	block  *block
	unread []byte
}

func (r *blockReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.unread)
	r.advance(n)
	return n, nil
}

func (r *blockReader) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(r.unread)
	r.advance(n)
	return int64(n), err
}

func (r *blockReader) advance(n int) {
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.block.release()
		*r = blockReader{}
	}
}

func (*blockReader) Close() error { return nil }
