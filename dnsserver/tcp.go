package dnsserver

import (
	"bufio"
	"cmp"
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
	// tcpReadBuffer is large enough to read several pipelined queries in one system call.
	tcpReadBuffer = 2048
	// maxTCPQuery is several times the size of any legitimate query. A longer message closes the
	// connection, which bounds memory use.
	maxTCPQuery = 4096
	// idleShrink is the factor by which TCPIdle is divided when the connection table is full.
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
			limits.TCPConnsPerSource = limits.TCPConns // a proxy serves many clients and limits them itself
		}
		c := &tcpConn{server: s, conn: conn, via: via, client: client, proxied: proxied, slots: make(chan struct{}, s.limits.TCPPipeline)}
		c.since.Store(time.Now().UnixNano())
		evicted, refusal := s.conns.add(c, source, limits)
		if refusal != "" {
			s.metrics.closed.WithLabelValues(refusal).Inc()
			_ = conn.Close()
			continue
		}
		if evicted != nil {
			evicted.end(closedTotal)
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

// ServeTLS serves DNS over TLS (RFC 7858) on a TLS listener until ctx is canceled. It shares the
// TCP limits and requires Run to be running.
func (s *Server) ServeTLS(ctx context.Context, listener net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	s.serveTCP(ctx, listener, overTLS)
}

// tcpConn is a client connection, served by one reader and one goroutine per query. One query
// goroutine at a time writes the pending replies, in any order (RFC 7766 section 6.2.1.1).
type tcpConn struct {
	server *Server
	conn   net.Conn
	via    transport
	client netip.Addr
	// proxied is set if the connection must start with a PROXY header.
	proxied bool
	slots   chan struct{} // semaphore, held from reading a query until its reply is sent
	since   atomic.Int64  // when the connection was accepted or its latest query arrived, in Unix nanoseconds

	mu      sync.Mutex
	pending [][]byte // replies to send; guarded by mu
	sending bool     // a goroutine is writing pending; guarded by mu
	reason  string   // why the server closed the connection; guarded by mu
}

// serve answers queries until the client disconnects or times out or the server stops, and returns
// the close reason. Queries already read are answered even after a half-close.
func (c *tcpConn) serve() string {
	var replies sync.WaitGroup
	reader := bufio.NewReaderSize(c.conn, tcpReadBuffer)
	reason := ""
	if c.proxied {
		reason = c.readProxyHeader(reader)
	}
	for reason == "" {
		var query []byte
		if query, reason = c.readQuery(reader); reason != "" {
			break
		}
		// Acquire a slot in this connection's pipeline, then one of the server's worker slots. Neither
		// wait is unbounded: a pipeline slot is released when its reply is sent or the write times out,
		// and a worker slot is released as soon as its reply is built.
		c.slots <- struct{}{}
		c.since.Store(time.Now().UnixNano())
		c.server.tcpSlots <- struct{}{}
		replies.Go(func() { c.answer(query) })
	}
	replies.Wait()
	_ = c.conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.reason, reason)
}

// readProxyHeader sets c.client from the PROXY header. It returns a close reason on failure.
func (c *tcpConn) readProxyHeader(reader *bufio.Reader) (reason string) {
	if err := c.readUntil(time.Now().Add(c.server.limits.TCPMessage)); err != nil {
		return closedDone
	}
	header, err := reader.Peek(proxy.HeadSize)
	if err != nil {
		return c.closeReason(err, closedSlow)
	}
	size, err := proxy.Size(header)
	if err != nil {
		return closedProxy
	}
	if header, err = reader.Peek(size); err != nil {
		return c.closeReason(err, closedSlow)
	}
	client, _, err := proxy.Read(header)
	if err != nil {
		return closedProxy
	}
	c.client = cmp.Or(client, c.client)
	_, _ = reader.Discard(size) // cannot fail after Peek
	return ""
}

// readQuery reads one query. The first octet must arrive within the idle timeout and all the rest within
// TCPMessage.
func (c *tcpConn) readQuery(reader *bufio.Reader) (query []byte, reason string) {
	s := c.server
	if err := c.readUntil(time.Now().Add(idleFor(s.conns.count(), s.limits))); err != nil {
		return nil, closedDone
	}
	if _, err := reader.Peek(1); err != nil {
		return nil, c.closeReason(err, closedIdle)
	}
	if err := c.readUntil(time.Now().Add(s.limits.TCPMessage)); err != nil {
		return nil, closedDone
	}
	var size [2]byte
	if _, err := io.ReadFull(reader, size[:]); err != nil {
		return nil, c.closeReason(err, closedSlow)
	}
	length := int(binary.BigEndian.Uint16(size[:]))
	if length < headerSize {
		s.metrics.drop(c.via, dropShort)
		return nil, closedDone
	}
	if length > maxTCPQuery {
		s.metrics.drop(c.via, dropLong)
		return nil, closedDone
	}
	query = make([]byte, length)
	if _, err := io.ReadFull(reader, query); err != nil {
		return nil, c.closeReason(err, closedSlow)
	}
	return query, ""
}

// readUntil sets the read deadline. It fails if the server is stopping, because the new deadline
// may have overwritten the one that shutdown set to interrupt reads.
func (c *tcpConn) readUntil(deadline time.Time) error {
	if err := c.conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	if c.server.stopped() {
		return net.ErrClosed
	}
	return nil
}

// closeReason maps a read error to a close reason. late is the reason to use for a timeout.
func (c *tcpConn) closeReason(err error, late string) string {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.server.stopped() {
		return late
	}
	return closedDone
}

// answer handles one query and sends the reply. It releases its slot in the server's tcpSlots semaphore
// before sending, so a client that stops reading cannot block other clients.
func (c *tcpConn) answer(query []byte) {
	s := c.server
	scratch, _ := s.scratch.Get().(*[]byte)
	start := time.Now()
	reply := s.handler.handle(*scratch, query, c.client, c.via)
	s.metrics.observeDuration(c.via, start, 1)
	var frame []byte
	if reply != nil {
		// Send the length prefix and the message in one write (RFC 7766 section 8).
		frame = binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(reply)), uint16(len(reply)))
		frame = append(frame, reply...)
	}
	s.scratch.Put(scratch)
	<-s.tcpSlots
	switch {
	case frame != nil:
		s.delayReply()
		c.send(frame)
		return
	case !isResponse(query):
		// The Answerer is not ready. Close the connection so that the client tries another name
		// server instead of waiting.
		c.end(closedUnready)
	}
	<-c.slots
}

// send queues a reply and writes the queue unless another goroutine is already doing so. A slow
// client therefore blocks only one writer goroutine.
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
				c.write(frame)
				c.mu.Lock()
			}
			<-c.slots
		}
	}
	c.sending = false
}

// write sends one frame, and ends the connection if that fails.
func (c *tcpConn) write(frame []byte) {
	err := c.conn.SetWriteDeadline(time.Now().Add(c.server.limits.TCPWrite))
	if err == nil {
		_, err = c.conn.Write(frame)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.end(closedWrite)
	} else if err != nil {
		c.end(closedDone)
	}
}

// end closes the connection and records the reason.
func (c *tcpConn) end(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reason = cmp.Or(c.reason, reason)
	_ = c.conn.Close()
}

// isResponse reports whether the QR bit is set. wire must contain a full header.
func isResponse(wire []byte) bool { return binary.BigEndian.Uint16(wire[2:])&bitQR != 0 }
