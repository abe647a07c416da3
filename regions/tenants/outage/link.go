package outage

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

const (
	// Tolerated is the length below which an outage of the link between two regions ends no request.
	Tolerated = 5 * time.Second
	// Recovery is how long a connection can be silent because of such an outage. TCP doubles its pause with each
	// retransmission, so one that just misses the outage's end is followed by a pause as long again, and a round trip.
	Recovery = 2*Tolerated + time.Second
	// silentAfter leaves a ping 3 s for its reply. A round trip between regions takes at most 0.4 s.
	silentAfter = 4 * time.Second
)

// Link is a connection to another region that records when it last received anything.
type Link struct {
	net.Conn
	opened   time.Time
	received atomic.Int64 // nanoseconds after opened
}

// NewLink wraps a connection that sends pings if it speaks HTTP/2.
func NewLink(c net.Conn) *Link { return &Link{Conn: c, opened: time.Now()} }

// LinkOf returns the Link inside c. It returns nil if c has no pings, because its silence then means nothing.
func LinkOf(c net.Conn) *Link {
	l, found := sock.Find[*Link](c)
	if secure, ok := c.(*tls.Conn); found && ok && secure.ConnectionState().NegotiatedProtocol != "h2" {
		return nil
	}
	return l
}

// Read reads from the connection, and records the time.
func (l *Link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	l.received.Store(int64(time.Since(l.opened)))
	return n, err
}

// NetConn returns the underlying connection.
func (l *Link) NetConn() net.Conn { return l.Conn }

// IsSilent reports whether the reply to a ping is overdue. It reports false if l is nil.
func (l *Link) IsSilent() bool {
	return l != nil && time.Since(l.opened)-time.Duration(l.received.Load()) >= silentAfter
}
