package sockets

import (
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// stream is a tracked connection that Shutdown closes.
type stream struct {
	net.Conn
	s      *Sockets
	peer   netip.Addr
	peeked []byte // read by demux, and not yet by the connection's user
}

// Read implements net.Conn and counts the bytes read.
func (c *stream) Read(b []byte) (int, error) {
	if n := copy(b, c.peeked); n > 0 {
		c.peeked = c.peeked[n:]
		return n, nil
	}
	got, err := c.Conn.Read(b)
	c.s.opts.Count("received", "stream", got)
	return got, err
}

// Write applies simulated faults and counts the bytes written. It closes the stream on error,
// because memberlist leaks a connection when writing the label fails.
func (c *stream) Write(b []byte) (int, error) {
	link := c.s.impairment(c.peer)
	if link.Cut {
		return len(b), nil
	}
	if link.Delay > 0 && !wakeup.Sleep(c.s.running, link.Delay) {
		return 0, net.ErrClosed
	}
	put, err := c.Conn.Write(b)
	c.s.opts.Count("sent", "stream", put)
	if err != nil {
		_ = c.Close()
	}
	return put, err
}

// Close closes the connection.
func (c *stream) Close() error {
	c.s.mu.Lock()
	delete(c.s.conns, c)
	c.s.mu.Unlock()
	return c.Conn.Close()
}

const (
	// handshake is the first byte of a TLS connection (RFC 8446 section 5.1). memberlist streams
	// start with one of 14 message types or the label marker, 244.
	handshake = 22
	// firstByteTimeout bounds the wait for a connection's first byte and matches memberlist's stream
	// timeout.
	firstByteTimeout = 5 * time.Second
)

// demux passes a connection to the TLS handler or to memberlist, based on its first byte.
func (s *Sockets) demux(c *stream) {
	if s.opts.Secure == nil {
		s.passToMemberlist(c)
		return
	}
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	if _, err := io.ReadFull(c, first); err != nil {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	c.peeked = first
	if first[0] == handshake {
		s.opts.Secure(c)
		return
	}
	s.passToMemberlist(c)
}

func (s *Sockets) passToMemberlist(c net.Conn) {
	select {
	case s.streams <- c:
	case <-s.running.Done():
		_ = c.Close()
	}
}
