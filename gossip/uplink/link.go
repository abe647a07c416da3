package uplink

import (
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/sendqueue"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// link is one open TLS connection between an agent and a director.
type link struct {
	conn *tls.Conn
	wake chan struct{} // capacity 1; wakes the writer
	done chan struct{} // closed when the reader exits

	callers []chan net.Conn // Calls that wait for a dial-back, oldest first; guarded by the hub's lock

	mu    sync.Mutex
	queue *sendqueue.Queue // guarded by mu
	last  bool             // close once the queue is empty; guarded by mu
}

func newLink(conn *tls.Conn) *link {
	return &link{conn: conn, wake: make(chan struct{}, 1), done: make(chan struct{}), queue: sendqueue.New(queueSize)}
}

// put queues a message. If the queue is full it is dropped, like a lost packet.
func (l *link) put(key string, m []byte) {
	l.mu.Lock()
	l.queue.Put(key, m)
	l.mu.Unlock()
	wakeup.Notify(l.wake)
}

// finish closes the stream after the queued messages are written.
func (l *link) finish() {
	l.mu.Lock()
	l.last = true
	l.mu.Unlock()
	wakeup.Notify(l.wake)
}

// run serves the link until it closes or the peer's certificate becomes invalid.
func (l *link) run(take func([]byte), certValid func() bool) error {
	var writer sync.WaitGroup
	writer.Go(l.write)
	defer writer.Wait()
	defer close(l.done)
	defer func() { _ = l.conn.Close() }()
	for {
		_ = l.conn.SetReadDeadline(time.Now().Add(idleTimeout))
		m, err := readFrame(l.conn, maxFrame)
		if err != nil {
			return err
		}
		if !certValid() {
			return errRevoked
		}
		if len(m) > 0 {
			take(m)
		}
	}
}

// write sends queued messages, and a keepalive after each second without one.
func (l *link) write() {
	keepalive := time.NewTicker(keepaliveInterval)
	defer keepalive.Stop()
	for {
		l.mu.Lock()
		m, last := l.queue.Take(), l.last
		l.mu.Unlock()
		if m == nil && last {
			// Half-close and let the peer close. A full close with incoming data in flight could reset the
			// connection and discard unread data (RFC 1122, 4.2.2.13).
			_ = l.conn.CloseWrite()
			return
		}
		if m == nil {
			select {
			case <-l.done:
				return
			case <-l.wake:
				continue
			case <-keepalive.C: // send an empty keepalive frame
			}
		}
		_ = l.conn.SetWriteDeadline(time.Now().Add(idleTimeout))
		if err := writeFrame(l.conn, m); err != nil {
			_ = l.conn.Close()
			return
		}
		keepalive.Reset(keepaliveInterval)
	}
}
