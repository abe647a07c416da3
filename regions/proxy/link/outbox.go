package link

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// This file lets uploads share an HTTP/2 connection with running streams. A connection of their own would cost them two
// round trips and TCP's slow start. But net/http holds a lock while it writes, which each stream needs to acknowledge what
// it has read, so a write that waits for a slow link would pause them all. Writes therefore go to an outbox, and an upload
// waits for room there before it gives net/http more of its body.

const (
	// uploadRoom is how many bytes all uploads together may have in an outbox. A new request waits behind about twice as many.
	uploadRoom = 32 << 10
	// leastShare keeps the frames of many simultaneous uploads from becoming tiny.
	leastShare = 1 << 10
	// smallBody is the size up to which a body does not wait for room.
	smallBody = 16 << 10
	// maxQueued is the size of an outbox at which writes do wait, which bounds its memory.
	maxQueued = 4 << 20
)

// outbox is a connection whose writes return at once, and are sent in the background. An error is returned by later writes.
type outbox struct {
	net.Conn

	mu        sync.Mutex
	queued    []byte
	isSending bool
	err       error
	next      *turn // nil while nobody waits
}

// turn is the moment at which an outbox is next emptied.
type turn struct {
	begun   chan struct{}
	waiters int // final once begun is closed
}

// withOutbox wraps a counting dialer so that each [Conn] has an outbox.
func withOutbox(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if counted, ok := c.(*Conn); ok {
			counted.Conn = &outbox{Conn: counted.Conn}
		}
		return c, err
	}
}

// NetConn returns the underlying connection.
func (o *outbox) NetConn() net.Conn { return o.Conn }

// Write queues p.
func (o *outbox) Write(p []byte) (int, error) {
	o.awaitRoom(nil, maxQueued)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	o.queued = append(o.queued, p...)
	if !o.isSending {
		o.isSending = true
		go o.send()
	}
	return len(p), nil
}

// send writes until nothing is queued.
func (o *outbox) send() {
	for batch := o.take(nil, nil); batch != nil; {
		_, err := o.Conn.Write(batch)
		batch = o.take(batch[:0], err)
	}
}

// take returns the queued bytes in exchange for an empty buffer, or nil if sending is over. err is that of the latest write.
func (o *outbox) take(empty []byte, err error) (batch []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.next != nil {
		close(o.next.begun)
		o.next = nil
	}
	if err != nil || len(o.queued) == 0 {
		o.queued, o.isSending, o.err = nil, false, err
		return nil
	}
	batch, o.queued = o.queued, empty
	return batch
}

// awaitRoom waits until fewer than limit bytes are queued, or canceled is closed. It returns how many bytes the caller may
// add. Those that have waited together share the room equally.
func (o *outbox) awaitRoom(canceled <-chan struct{}, limit int) int {
	o.mu.Lock()
	if room := limit - len(o.queued); room >= leastShare {
		o.mu.Unlock()
		return room
	}
	if o.next == nil {
		o.next = &turn{begun: make(chan struct{})}
	}
	t := o.next
	t.waiters++
	o.mu.Unlock()
	select {
	case <-t.begun:
		return max(leastShare, limit/t.waiters)
	case <-canceled:
		return 0
	}
}

// pacing is a transport whose request bodies wait for room in their connection's outbox, if it has one.
type pacing struct{ transport *http.Transport }

// RoundTrip implements [http.RoundTripper].
func (p pacing) RoundTrip(r *http.Request) (*http.Response, error) {
	isSmall := r.ContentLength > 0 && r.ContentLength <= smallBody
	if r.Body == nil || r.Body == http.NoBody || isSmall {
		return p.transport.RoundTrip(r)
	}
	var to atomic.Pointer[outbox]
	out := r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		o, _ := sock.Find[*outbox](info.Conn)
		to.Store(o)
	}}))
	out.Body = newPacedBody(r.Body, &to)
	if r.GetBody != nil {
		out.GetBody = func() (io.ReadCloser, error) {
			body, err := r.GetBody()
			if err != nil {
				return nil, err
			}
			return newPacedBody(body, &to), nil
		}
	}
	return p.transport.RoundTrip(out)
}

type pacedBody struct {
	io.ReadCloser
	to      *atomic.Pointer[outbox]
	closed  chan struct{} // net/http closes the body of a request that has ended
	closing sync.Once
}

func newPacedBody(body io.ReadCloser, to *atomic.Pointer[outbox]) *pacedBody {
	return &pacedBody{ReadCloser: body, to: to, closed: make(chan struct{})}
}

// Read reads no more than the outbox has room for.
func (b *pacedBody) Read(p []byte) (int, error) {
	if o := b.to.Load(); o != nil {
		room := o.awaitRoom(b.closed, uploadRoom)
		if room == 0 {
			return 0, http.ErrBodyReadAfterClose
		}
		p = p[:min(len(p), room)]
	}
	return b.ReadCloser.Read(p)
}

// Close also ends a wait for room.
func (b *pacedBody) Close() error {
	b.closing.Do(func() { close(b.closed) })
	return b.ReadCloser.Close()
}
