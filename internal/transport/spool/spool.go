// Package spool stores request bodies: small ones in memory, large ones in
// temporary files. The large bodies of a process share one budget.
package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
)

// ErrFull is returned when there is no room to store a body.
var ErrFull = errors.New("no room to store the request body")

var (
	// disk is the budget for temporary files. It holds 40 bodies of the default
	// maximum size.
	disk = &budget{limit: 4 << 30}
	// memory is the budget that applies when no temporary file can be created, as
	// in a container with a read-only root file system. It holds one body of the
	// default maximum size.
	memory = &budget{limit: 128 << 20}
)

// writers holds a token for each write to a file that is in progress. A thousand uploads would otherwise
// be runnable at once, and every other request and health check would wait behind all of them for the CPU.
var writers = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// queued is the number of writes to files that wait for a token or are in progress.
var queued atomic.Int64

// Backlogged reports whether bodies arrive faster than they can be written to files.
func Backlogged() bool { return queued.Load() > int64(cap(writers))+maxQueued }

// maxQueued is more than the writes that wait when uploads merely coincide.
const maxQueued = 8

// budget bounds the total size of a set of buffers.
type budget struct {
	limit int64

	mu       sync.Mutex // guards the following
	used     int64
	bySender map[uint64]int64
}

// A sender that holds at most 1/modestShare of a budget may exceed it by 1/overdraft, so that others cannot lock it out.
const modestShare, overdraft = 16, 4

// take reserves n more bytes for a sender's buffer that already has held bytes, and reports whether it
// succeeded. A buffer that is the budget's only user may exceed the limit, so that every body of a
// permitted size can be served.
func (b *budget) take(sender uint64, n, held int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := b.limit
	if b.bySender[sender]+n <= b.limit/modestShare {
		limit += b.limit / overdraft
	}
	if b.used+n > limit && b.used > held {
		return false
	}
	if b.bySender == nil {
		b.bySender = map[uint64]int64{}
	}
	b.used += n
	b.bySender[sender] += n
	return true
}

// give returns n of a sender's bytes.
func (b *budget) give(sender uint64, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	if left := b.bySender[sender] - n; left > 0 {
		b.bySender[sender] = left
	} else {
		delete(b.bySender, sender)
	}
}

// Buffer is written once and can then be read any number of times. It must be
// closed. Its methods are not safe for concurrent use; its readers are.
type Buffer struct {
	// Threshold is the largest size in bytes that stays in memory.
	Threshold int64
	// Sender identifies whose body it is.
	Sender uint64

	data   []byte
	block  *block               // holds data; nil if there is none
	view   atomic.Pointer[view] // nil until Reader is called for content in memory
	file   *os.File
	size   int64
	budget *budget // nil until the size exceeds Threshold
	closed sync.Once
	held   int64 // bytes reserved from budget
	large  bool  // the size is expected to exceed Threshold
}

// largeStart is how much of a body that is expected to be large must arrive before it gets a file.
const largeStart = 16 << 10

// Expect announces the final size. Content that will exceed the threshold moves to a file early, because
// otherwise each upload in progress would hold that much memory.
func (b *Buffer) Expect(size int64) { b.large = b.large || size > b.Threshold }

// Write appends p. Any error wraps [ErrFull].
func (b *Buffer) Write(p []byte) (int, error) {
	size := b.size + int64(len(p))
	if size > b.Threshold || b.large && size > largeStart {
		queued.Add(1)
		defer queued.Add(-1)
		writers <- struct{}{}
		defer func() { <-writers }()
		// Reserving at least the threshold makes the budget bound the number of open files too.
		if err := b.reserve(max(size, b.Threshold)); err != nil {
			return 0, err
		}
	}
	if b.file == nil {
		b.grow(len(p))
		b.data = append(b.data, p...)
	} else if _, err := b.file.Write(p); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrFull, err)
	}
	b.size = size
	return len(p), nil
}

// Fill reads from r until the buffer has size bytes, which must not exceed Threshold. It returns r's
// error if there is one, even with the last bytes.
func (b *Buffer) Fill(r io.Reader, size int) (err error) {
	for len(b.data) < size && err == nil {
		// The size is only the client's claim, so memory grows in step with the bytes that arrive.
		if len(b.data) == cap(b.data) {
			b.grow(min(size, max(16<<10, 8*len(b.data))) - len(b.data))
		}
		var n int
		n, err = r.Read(b.data[len(b.data):min(size, cap(b.data))])
		b.data, b.size = b.data[:len(b.data)+n], b.size+int64(n)
	}
	return err
}

// grow makes room for n more bytes in memory.
func (b *Buffer) grow(n int) {
	if len(b.data)+n <= cap(b.data) {
		return
	}
	larger := newBlock(len(b.data) + n)
	b.data = append(larger.bytes[:0], b.data...)
	b.block.release()
	b.block = larger
}

// reserve makes room for content that is too large for memory.
func (b *Buffer) reserve(size int64) error {
	if b.budget == nil {
		b.budget = memory
		if b.moveToFile() == nil {
			b.budget = disk
		}
	}
	if !b.budget.take(b.Sender, size-b.held, b.held) {
		return ErrFull
	}
	b.held = size
	return nil
}

// moveToFile moves the data to an unlinked temporary file, so that a crash leaves no prompt behind.
func (b *Buffer) moveToFile() error {
	f, err := os.CreateTemp("", "rhumb-body-")
	if err != nil {
		return err
	}
	if err := os.Remove(f.Name()); err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	if _, err := f.Write(b.data); err != nil {
		return errors.Join(err, f.Close())
	}
	b.file = f
	b.Forget()
	return nil
}

// Reader returns a new reader of the content. It is valid until Close.
func (b *Buffer) Reader() *io.SectionReader {
	if b.file != nil {
		return io.NewSectionReader(b.file, 0, b.size)
	}
	if b.block == nil {
		return io.NewSectionReader(bytes.NewReader(nil), 0, 0)
	}
	if b.view.Load() == nil {
		b.block.retain()
		b.view.Store(&view{block: b.block, data: b.data})
	}
	return io.NewSectionReader(b.view.Load(), 0, int64(len(b.data)))
}

// ReadAt implements [io.ReaderAt]. Unlike Reader, it does not keep the memory beyond Forget.
func (b *Buffer) ReadAt(p []byte, offset int64) (int, error) {
	if b.file != nil {
		return b.file.ReadAt(p, offset)
	}
	return bytes.NewReader(b.data).ReadAt(p, offset)
}

// Size returns the number of bytes written.
func (b *Buffer) Size() int64 { return b.size }

// Open returns a reader of the content, which must be in memory. Unlike one from Reader, it keeps the
// memory until it has been read to its end, and no longer.
func (b *Buffer) Open() io.ReadCloser {
	b.block.retain()
	return &blockReader{b.block, b.data}
}

// Bytes returns the content if it is in memory, and nil otherwise. It is valid until Forget or Close.
func (b *Buffer) Bytes() []byte { return b.data }

// Forget drops the buffer's reference to content in memory. Existing readers
// keep theirs.
func (b *Buffer) Forget() {
	b.block.release()
	b.data, b.block = nil, nil
}

// Close frees the storage. It is safe to call repeatedly and concurrently.
func (b *Buffer) Close() {
	b.closed.Do(func() {
		b.view.Load().close()
		if b.file != nil {
			_ = b.file.Close() // the content is no longer needed
		}
		if b.budget != nil {
			b.budget.give(b.Sender, b.held)
		}
	})
}
