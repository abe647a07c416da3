package sock

import (
	"net"
	"sync"
)

// BufferSize is the most bytes that [Receive] returns.
const BufferSize = 4 << 10

// Buffer holds received bytes.
type Buffer struct {
	Bytes []byte
	room  *[BufferSize]byte
}

var buffers = sync.Pool{New: func() any { return &Buffer{room: new([BufferSize]byte)} }}

// Release lets the buffer be reused. It accepts nil. A buffer that is never released is garbage.
func (b *Buffer) Release() {
	if b != nil {
		buffers.Put(b)
	}
}

// Receive waits for at least one byte. On a connection from [Wrap] it takes a buffer only when bytes have
// arrived, so that thousands of waiting connections share a few buffers, which stay in the CPU's cache.
func Receive(c net.Conn) (*Buffer, error) {
	if wrapped, ok := c.(*conn); ok {
		_, b, err := wrapped.read(nil)
		return b, err
	}
	b := buffers.Get().(*Buffer)
	for {
		n, err := c.Read(b.room[:])
		if n > 0 { // a connection repeats its error on the next read
			b.Bytes = b.room[:n]
			return b, nil
		}
		if err != nil {
			b.Release()
			return nil, err
		}
	}
}
