package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// bodyStep is how much of a body may be waited for anew: a sender of single bytes
// gets one BodyStall for all of the next KiB.
const bodyStep = 1 << 10

// source reads a body from the client under a limit and a rolling deadline.
// Its errors wrap one of the errBody sentinels. The deadline is there only while
// the client is waited for: over HTTP/2 one that passes ends the body, though it
// may be a pod that takes no more of it.
type source struct {
	from  io.Reader
	ctl   *http.ResponseController
	stall time.Duration
	until time.Time // zero for never
	// patient sources are waited for without end.
	patient bool
	read    atomic.Int64 // bytes
	over    atomic.Bool  // the request has ended
	ending  sync.Once    // who ends it waits for who is ending it: the writer is not ours for longer
	// failed is the client's doing only.
	failed atomic.Pointer[error]

	mu   sync.Mutex    // held while reading
	left int64         // bytes that may still come
	due  int64         // bytes until the wait begins anew
	wait time.Duration // how long the client is still waited for until then
	err  error         // the end, once it was reached
}

// Read reads from the client.
func (b *source) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.over.Load() {
		return 0, ErrClosed
	}
	if b.err != nil {
		return 0, b.err
	}
	if b.due <= 0 {
		b.due, b.wait = bodyStep, b.stall
	}
	if int64(len(p))-1 > b.left {
		p = p[:b.left+1]
	}
	n, err := b.waitLocked(p)
	b.due -= int64(n)
	b.left -= int64(n)
	b.read.Add(int64(n))
	if b.left < 0 {
		n, err = n-1, ErrTooLarge
	}
	if err != nil {
		b.err = b.endLocked(err)
	}
	return n, b.err
}

// waitLocked reads while there is a deadline. After a clean end there must be none
// either: the server then watches the connection for the client's departure, and
// would take the deadline for it.
func (b *source) waitLocked(p []byte) (int, error) {
	if b.patient {
		return b.from.Read(p)
	}
	began := time.Now()
	last := began.Add(b.wait)
	if !b.until.IsZero() && b.until.Before(last) {
		last = b.until
	}
	b.deadline(last)
	if b.over.Load() {
		return 0, ErrClosed
	}
	n, err := b.from.Read(p)
	b.deadline(time.Time{})
	b.wait -= time.Since(began)
	return n, err
}

// deadline sets the deadline of reads, or the one of the request's end, which is
// set by release after over. Not every writer can.
func (b *source) deadline(t time.Time) {
	_ = b.ctl.SetReadDeadline(t)
	if b.over.Load() {
		_ = b.ctl.SetReadDeadline(past)
	}
}

// past is a deadline that has passed.
var past = time.Unix(1, 0)

// endLocked classes an error.
func (b *source) endLocked(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return io.EOF
	case b.over.Load():
		return ErrClosed
	case errors.Is(err, ErrTooLarge):
	case errors.Is(err, os.ErrDeadlineExceeded) && !b.until.IsZero() && !time.Now().Before(b.until):
		return ErrOverdue
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = ErrStalled
	default:
		err = fmt.Errorf("%w: %w", ErrBroken, err)
	}
	b.failed.Store(&err)
	return err
}

// release makes a pending read return and later ones fail. If nobody reads, the
// server may still drain a little of what is left; it gets a deadline for that.
func (b *source) release() { b.ending.Do(b.finish) }

func (b *source) finish() {
	b.over.Store(true)
	if b.mu.TryLock() {
		defer b.mu.Unlock()
		switch {
		case b.patient, errors.Is(b.err, io.EOF):
		case errors.Is(b.err, ErrStalled), errors.Is(b.err, ErrBroken):
			_ = b.ctl.SetReadDeadline(past) // it had its time
		default:
			_ = b.ctl.SetReadDeadline(time.Now().Add(b.stall))
		}
		return
	}
	_ = b.ctl.SetReadDeadline(past)
	b.mu.Lock()
	defer b.mu.Unlock()
}
