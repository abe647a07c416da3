// Package heads rejects ambiguous HTTP/1.1 request headers that net/http silently accepts: bare
// LF, folded lines, duplicate Content-Length, and Content-Length with Transfer-Encoding. A
// proxy in front of the gateway may parse these differently, which allows request smuggling
// (RFC 9112 sections 2.2, 5.2, 6.1 and 6.3). No current client sends them.
//
// The package scans bytes as they are read. At the first violation it substitutes invalid
// input, so that net/http responds with 400 and closes the connection.
//
// [Get] reads a parsed header on the request path.
package heads

import (
	"bytes"
	"io"
	"net"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// Check adds the check to a connection whose next bytes begin a request. HTTP/2 with prior knowledge passes unchanged.
func Check(c net.Conn) net.Conn { return &conn{Conn: c} }

// Unchecked removes the check from a connection that has not been read, for a server that is at least
// as strict itself. It returns a connection without the check unchanged.
func Unchecked(c net.Conn) net.Conn {
	switch c := c.(type) {
	case *conn:
		return c.Conn
	case *secureConn:
		return c.Conn
	default:
		return c
	}
}

// conn checks request headers as they are read. net/http never calls Read concurrently.
type conn struct {
	net.Conn
	scan     scanner
	rest     []byte // part of the constant poison that Read has yet to return
	rejected bool   // a request was rejected
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }

// CloseWrite half-closes the connection. net/http uses it while a client is still sending, when
// a full close would reset the connection and lose the response.
func (c *conn) CloseWrite() error { return sock.CloseWrite(c.Conn) }

// poison is the input that replaces a rejected request. It is invalid anywhere
// in a request line or headers, so net/http responds with 400.
const poison = "\x00\r\n\r\n"

// Read returns the client's bytes up to the first violation, then poison, then io.EOF.
func (c *conn) Read(p []byte) (int, error) {
	if len(c.rest) > 0 {
		n := copy(p, c.rest)
		c.rest = c.rest[n:]
		return n, nil
	}
	if c.rejected {
		return 0, io.EOF
	}
	n, err := c.Conn.Read(p)
	good, ok := c.scan.next(p[:n])
	if ok {
		return n, err
	}
	c.rejected, c.rest = true, []byte(poison)
	if good == 0 {
		return c.Read(p)
	}
	return good, nil
}

// state is the scanner's position within a request.
type state int

const (
	inRequestLine state = iota
	inFields
	inBody
	passing // scanning has stopped
)

// maxLine is how much of a line is kept, enough for the framing headers.
const maxLine = 128

// scanner tracks request framing. It stops at a body with Transfer-Encoding, after which the
// gateway closes the connection.
type scanner struct {
	state state
	line  []byte // prefix of the current line
	size  int    // full length of the line so far
	last  byte   // last byte of the line so far
	body  uint64 // remaining body bytes

	lengths int  // number of Content-Length headers
	encoded bool // Transfer-Encoding was seen
}

// next scans p. If ok is false, only p[:good] may be passed on.
func (s *scanner) next(p []byte) (good int, ok bool) {
	for good < len(p) {
		switch s.state {
		case passing:
			return len(p), true
		case inBody:
			n := min(s.body, uint64(len(p)-good))
			good += int(n)
			if s.body -= n; s.body == 0 {
				s.state = inRequestLine
			}
		case inRequestLine, inFields:
			n, ok := s.read(p[good:])
			if good += n; !ok {
				return good, false
			}
		}
	}
	return good, true
}

// read consumes p up to the end of the current line.
func (s *scanner) read(p []byte) (taken int, ok bool) {
	if s.size == 0 && s.state == inFields && (p[0] == ' ' || p[0] == '\t') {
		return 0, false // a folded line
	}
	part, _, ends := bytes.Cut(p, []byte("\n"))
	if len(part) > 0 {
		s.line = append(s.line, part[:min(len(part), maxLine-len(s.line))]...)
		s.size += len(part)
		s.last = part[len(part)-1]
	}
	if !ends {
		return len(part), true
	}
	if s.size == 0 || s.last != '\r' {
		return len(part), false // a bare LF
	}
	ok = s.end(s.size - 1)
	s.line, s.size, s.last = s.line[:0], 0, 0
	return len(part) + 1, ok
}

// end processes a complete line and reports whether it is allowed.
func (s *scanner) end(size int) bool {
	line := s.line[:min(size, len(s.line))]
	switch {
	case s.state == inRequestLine && size == 0: // blank lines may precede a request
	case s.state == inRequestLine && bytes.Equal(line, []byte("PRI * HTTP/2.0")):
		s.state = passing
	case s.state == inRequestLine:
		s.state, s.body, s.lengths, s.encoded = inFields, 0, 0, false
	case size == 0:
		s.headEnds()
	default:
		return s.field(line, size)
	}
	return true
}

func (s *scanner) headEnds() {
	switch {
	case s.encoded:
		s.state = passing
	case s.body > 0:
		s.state = inBody
	default:
		s.state = inRequestLine
	}
}

// field records a framing header and reports whether the framing is still unambiguous.
func (s *scanner) field(line []byte, size int) bool {
	name, value, _ := bytes.Cut(line, []byte(":"))
	// A space before the colon is rejected by net/http in any case.
	switch name = bytes.TrimRight(name, " \t"); {
	case bytes.EqualFold(name, []byte("Content-Length")):
		n, err := strconv.ParseUint(string(bytes.Trim(value, " \t")), 10, 63)
		if err != nil || size > maxLine {
			return false
		}
		s.body = n
		s.lengths++
	case bytes.EqualFold(name, []byte("Transfer-Encoding")):
		s.encoded = true
	}
	return s.lengths < 2 && (s.lengths == 0 || !s.encoded)
}
