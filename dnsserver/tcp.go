package dnsserver

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
	"github.com/rhumb-lb/rhumb/dnsserver/proxy"
)

const (
	// tcpReadBuffer takes in several pipelined queries with one system call.
	tcpReadBuffer = 2048
	// tcpQuery is the longest query that is read over TCP, several times what any needs: a
	// longer one is an attempt to use memory, and ends the connection.
	tcpQuery = 4096
	// idleShrink is the share of TCPIdle that is left when the table of
	// connections is full.
	idleShrink = 10
)

// serveTCP accepts connections until the server stops, and returns when all
// of them have ended.
func (s *Server) serveTCP(ctx context.Context, listener net.Listener, via transport) {
	var conns sync.WaitGroup
	defer conns.Wait()
	for {
		conn, err := listener.Accept()
		if err != nil {
			if s.stopped() || ctx.Err() != nil {
				return
			}
			s.metrics.sockets.WithLabelValues(via.String()).Inc()
			if !pause(ctx, errorPause) {
				return
			}
			continue
		}
		client := datagram.AddrPort(conn.RemoteAddr()).Addr()
		source, limits, proxied := sourceOf(client), s.limits, via == overTCP && s.proxied(client)
		if proxied {
			limits.TCPConnsPerSource = limits.TCPConns // it speaks for many, and keeps its own limits
		}
		c := &tcpConn{server: s, conn: conn, via: via, client: client, proxied: proxied, slots: make(chan struct{}, s.limits.TCPPipeline)}
		c.since.Store(time.Now().UnixNano())
		instead, refusal := s.conns.add(c, source, limits)
		if refusal != "" {
			s.metrics.closed.WithLabelValues(refusal).Inc()
			_ = conn.Close()
			continue
		}
		if instead != nil {
			instead.end(closedTotal)
		}
		s.metrics.conns.Inc()
		conns.Go(func() {
			reason := c.serve()
			s.conns.remove(c, source)
			s.metrics.conns.Dec()
			s.metrics.closed.WithLabelValues(reason).Inc()
		})
	}
}

// ServeTLS answers on a listener that gives TLS connections (RFC 7858), as Run does over TCP and
// under the same limits, until ctx ends. Run must be running.
func (s *Server) ServeTLS(ctx context.Context, listener net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	s.serveTCP(ctx, listener, overTLS)
}

// tcpConn is one connection: a reader, a goroutine for each query that is being
// answered, and one of these at a time that sends the replies as they become
// ready, in any order (RFC 7766 section 6.2.1.1).
type tcpConn struct {
	server *Server
	conn   net.Conn
	via    transport
	client netip.Addr
	// proxied is set for a connection on which a proxy says first for whom it is.
	proxied bool
	slots   chan struct{} // one held from reading a query to having sent its reply
	since   atomic.Int64  // when it began to wait for a query, in Unix nanoseconds

	mu      sync.Mutex
	pending [][]byte // replies to send, under mu
	sending bool     // some goroutine sends them, under mu
	reason  string   // why the connection was ended from this side, under mu
}

// serve answers until the client is done, idle, too slow, or the server
// stops; queries that were read are answered even after the client has closed
// its half. It returns why the connection ended.
func (c *tcpConn) serve() string {
	var replies sync.WaitGroup
	reader := bufio.NewReaderSize(c.conn, tcpReadBuffer)
	reason := ""
	if c.proxied {
		reason = c.introduce(reader)
	}
	for reason == "" {
		var query []byte
		if query, reason = c.next(reader); reason != "" {
			break
		}
		// Both slots come back by themselves: this connection's after its
		// write deadline at the latest, the server's after computing.
		c.slots <- struct{}{}
		c.server.tcpSlots <- struct{}{}
		replies.Go(func() { c.answer(query) })
	}
	replies.Wait()
	_ = c.conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reason != "" {
		return c.reason
	}
	return reason
}

// introduce reads for whom a proxy has opened the connection.
func (c *tcpConn) introduce(reader *bufio.Reader) (reason string) {
	if err := c.readUntil(time.Now().Add(c.server.limits.TCPMessage)); err != nil {
		return closedDone
	}
	header, err := reader.Peek(proxy.HeadSize)
	if err != nil {
		return c.why(err, closedSlow)
	}
	size, err := proxy.Size(header)
	if err != nil {
		return closedProxy
	}
	if header, err = reader.Peek(size); err != nil {
		return c.why(err, closedSlow)
	}
	client, _, err := proxy.Read(header)
	if err != nil {
		return closedProxy
	}
	if client.IsValid() {
		c.client = client
	}
	_, _ = reader.Discard(size) // it was there a moment ago
	return ""
}

// next reads one query: the first octet within the idle time, the rest within
// the message time, however slowly they trickle in.
func (c *tcpConn) next(reader *bufio.Reader) (query []byte, reason string) {
	s, now := c.server, time.Now()
	c.since.Store(now.UnixNano())
	if err := c.readUntil(now.Add(idleFor(s.conns.count(), s.limits))); err != nil {
		return nil, closedDone
	}
	if _, err := reader.Peek(1); err != nil {
		return nil, c.why(err, closedIdle)
	}
	if err := c.readUntil(time.Now().Add(s.limits.TCPMessage)); err != nil {
		return nil, closedDone
	}
	var size [2]byte
	if _, err := io.ReadFull(reader, size[:]); err != nil {
		return nil, c.why(err, closedSlow)
	}
	length := int(binary.BigEndian.Uint16(size[:]))
	if length < headerSize {
		s.metrics.drop(c.via, dropShort)
		return nil, closedDone
	}
	if length > tcpQuery {
		s.metrics.drop(c.via, dropLong)
		return nil, closedDone
	}
	query = make([]byte, length)
	if _, err := io.ReadFull(reader, query); err != nil {
		return nil, c.why(err, closedSlow)
	}
	return query, ""
}

// readUntil sets the read deadline, but not over that of a stopping server.
func (c *tcpConn) readUntil(deadline time.Time) error {
	if err := c.conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	if c.server.stopped() {
		return net.ErrClosed
	}
	return nil
}

// why names the end of a connection by a read error.
func (c *tcpConn) why(err error, late string) string {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.server.stopped() {
		return late
	}
	return closedDone
}

// answer handles one query and sees to it that its reply is sent. It holds a
// slot of the server while it computes, but not while it sends: a client that
// does not read stops no other.
func (c *tcpConn) answer(query []byte) {
	s := c.server
	scratch, _ := s.scratch.Get().(*[]byte)
	start := time.Now()
	reply := s.handler.handle(*scratch, query, c.client, c.via)
	s.metrics.took(c.via, start, 1)
	var frame []byte
	if reply != nil {
		// Length and message go out with one write (RFC 7766 section 8).
		frame = binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(reply)), uint16(len(reply)))
		frame = append(frame, reply...)
	}
	s.scratch.Put(scratch)
	<-s.tcpSlots
	switch {
	case frame != nil:
		c.send(frame)
		return
	case !isResponse(query):
		// Dropped for want of data: over TCP the client would wait for it, so
		// it gets the connection closed and asks the next name server.
		c.end(closedUnready)
	}
	<-c.slots
}

// send sends the reply, or leaves it to the goroutine that sends another: of
// all that wait for a slow client, one has a goroutine.
func (c *tcpConn) send(frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = append(c.pending, frame)
	if c.sending {
		return
	}
	c.sending = true
	for len(c.pending) > 0 {
		frames := c.pending
		c.pending = nil
		for _, frame := range frames {
			if c.reason == "" {
				c.mu.Unlock()
				err := c.write(frame)
				c.mu.Lock()
				c.failedLocked(err)
			}
			<-c.slots
		}
	}
	c.sending = false
}

// write sends one frame.
func (c *tcpConn) write(frame []byte) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(c.server.limits.TCPWrite)); err != nil {
		return err
	}
	_, err := c.conn.Write(frame)
	return err
}

// failedLocked ends the connection after a write error.
func (c *tcpConn) failedLocked(err error) {
	if err == nil || c.reason != "" {
		return
	}
	c.reason = closedDone
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.reason = closedWrite
	}
	_ = c.conn.Close() // wakes the reader
}

// end closes the connection before its time.
func (c *tcpConn) end(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reason == "" {
		c.reason = reason
	}
	_ = c.conn.Close()
}

// isResponse reports whether a message of at least a header is one that is
// never answered.
func isResponse(wire []byte) bool { return binary.BigEndian.Uint16(wire[2:])&bitQR != 0 }
