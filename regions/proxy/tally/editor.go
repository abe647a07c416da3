package tally

import (
	"bufio"
	"encoding/binary"
	"io"
)

// prefixSize is the length of a gRPC message's compression flag and size.
const prefixSize = 5

// message is the start of a gRPC message.
type message struct {
	head []byte // empty if the message is compressed
	size int
}

func (m message) whole() bool { return len(m.head) == m.size }

// change is what happens to a message. Only a whole one can be dropped.
type change struct {
	drop   bool
	suffix []byte
}

// editor relays gRPC messages, and shows edit as much of each as fits into the buffer of from.
type editor struct {
	io.Closer
	from       *bufio.Reader
	edit       func(message) (change, error)
	editBlocks bool

	// The current message has these parts left.
	prefix []byte
	left   int
	suffix []byte

	storage [prefixSize]byte
	err     error // follows the current message
}

// Read returns as many messages as it can without waiting again.
func (e *editor) Read(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		switch {
		case len(e.prefix) > 0:
			more = copy(p[n:], e.prefix)
			e.prefix = e.prefix[more:]
		case e.left > 0 && n > 0 && e.from.Buffered() == 0:
			return n, nil
		case e.left > 0:
			more, err = e.from.Read(p[n:min(len(p), n+e.left)])
			e.left -= more
		case len(e.suffix) > 0:
			more = copy(p[n:], e.suffix)
			e.suffix = e.suffix[more:]
		case n > 0 && !e.nextIsReady():
			return n, nil
		case e.err != nil:
			err = e.err
		default:
			e.err = e.next()
		}
		n += more
	}
	return n, err
}

func (e *editor) nextIsReady() bool {
	buffered, _ := e.from.Peek(e.from.Buffered())
	return !e.editBlocks && len(buffered) >= prefixSize && len(buffered)-prefixSize >= sizeIn(buffered)
}

func sizeIn(prefix []byte) int { return int(binary.BigEndian.Uint32(prefix[1:])) }

// next begins the next message. One that is cut short passes unchanged.
func (e *editor) next() error {
	start, err := e.from.Peek(prefixSize)
	if err == nil {
		start, err = e.from.Peek(min(prefixSize+sizeIn(start), e.from.Size()))
	}
	if err != nil {
		e.left = len(start)
		return err
	}
	m := message{size: sizeIn(start)}
	if start[0] == 0 {
		m.head = start[prefixSize:]
	}
	c, err := e.edit(m)
	if err != nil || c.drop {
		_, _ = e.from.Discard(len(start)) // cannot fail for buffered bytes
		return err
	}
	e.prefix = binary.BigEndian.AppendUint32(append(e.storage[:0], start[0]), uint32(m.size+len(c.suffix)))
	e.left, e.suffix = m.size, c.suffix
	_, err = e.from.Discard(prefixSize)
	return err
}
