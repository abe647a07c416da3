package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// ErrNotHTTP2 is returned if a peer rejects the HTTP/2 preface. No request has been sent at
// that point.
var ErrNotHTTP2 = errors.New("the peer does not speak HTTP/2 over plain TCP")

// fallbackFor is how long a peer is sent HTTP/1.1 before HTTP/2 is tried again.
// One failed connection a minute is cheap, and soon detects that an HTTP/1.1
// load balancer in front of the peer was removed.
const fallbackFor = time.Minute

// maxPeers bounds the fallback table. Endpoints come only from authenticated regions, and a fleet
// has fewer regions than this.
const maxPeers = 4096

// peers remembers which plaintext peer endpoints lack HTTP/2.
type peers struct {
	now        func() time.Time
	mu         sync.Mutex
	http1Until map[string]time.Time // end of the HTTP/1.1 fallback by host:port; guarded by mu
}

// needsHTTP1 reports whether the endpoint recently rejected HTTP/2.
func (p *peers) needsHTTP1(host string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	until, ok := p.http1Until[host]
	return ok && p.now().Before(until)
}

func (p *peers) markHTTP1(host string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.http1Until == nil || len(p.http1Until) >= maxPeers {
		p.http1Until = map[string]time.Time{}
	}
	p.http1Until[host] = p.now().Add(fallbackFor)
}

// dial wraps a DialFunc so that it fails unless the peer speaks HTTP/2.
func (p *peers) dial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		greeted, err := exchangePreface(ctx, c)
		switch {
		case err == nil:
			return greeted, nil
		case TimedOut(err): // do not fall back to HTTP/1.1: a hung peer may still support HTTP/2
		default:
			p.markHTTP1(addr)
			err = fmt.Errorf("%w: %w", ErrNotHTTP2, err)
		}
		_ = c.Close()
		return nil, err
	}
}

// preface is the HTTP/2 client connection preface (RFC 9113 section 3.4), which HTTP/1.1
// servers reject by design.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

const (
	frameHead    = 9 // frame header size (RFC 9113 section 4.1)
	settingsType = 4 // type of the server's first frame
)

// exchangePreface sends the preface and waits for the server's first frame header. No request is sent
// earlier, because an HTTP/1.1 server could misinterpret its frames.
func exchangePreface(ctx context.Context, c net.Conn) (net.Conn, error) {
	if t, ok := ctx.Deadline(); ok {
		_ = c.SetDeadline(t) // fails only for test connections
	}
	if _, err := io.WriteString(c, preface); err != nil {
		return nil, err
	}
	head := make([]byte, frameHead)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, err
	}
	if head[3] != settingsType || head[4] != 0 || [4]byte(head[5:]) != [4]byte{} {
		return nil, fmt.Errorf("expected a SETTINGS frame, got %q", head)
	}
	_ = c.SetDeadline(time.Time{})
	return &prefacedConn{Conn: c, received: io.MultiReader(bytes.NewReader(head), c), unsent: len(preface)}, nil
}

// prefacedConn hides the completed preface exchange from the transport. It allows one concurrent
// reader and one concurrent writer.
type prefacedConn struct {
	net.Conn
	received io.Reader // replays the frame header to the transport
	unsent   int       // preface bytes to drop from the transport's writes
}

// Read returns the buffered frame header, then reads from the connection.
func (c *prefacedConn) Read(p []byte) (int, error) { return c.received.Read(p) }

// Write skips the preface, which was already sent.
func (c *prefacedConn) Write(p []byte) (int, error) {
	out := min(c.unsent, len(p))
	c.unsent -= out
	if out == len(p) {
		return out, nil
	}
	n, err := c.Conn.Write(p[out:])
	return n + out, err
}
