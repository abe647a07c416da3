package guard

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"
)

// proxied is the state of a connection that begins with a PROXY protocol header. The header is read by the first
// call of Read or RemoteAddr, which servers make on the connection's own goroutine.
type proxied struct {
	once   sync.Once
	source net.Addr // nil for the proxy's own connections, such as health checks
}

// RemoteAddr returns the client's address. Behind a proxy, it first waits for the PROXY header.
func (c *conn) RemoteAddr() net.Addr {
	if c.awaitProxyHeader(); c.proxied != nil && c.proxied.source != nil {
		return c.proxied.source
	}
	return c.Conn.RemoteAddr()
}

// awaitProxyHeader reads the connection's PROXY header, if it must have one, and counts the connection against
// the client that it names. It closes the connection if either fails.
func (c *conn) awaitProxyHeader() {
	if c.proxied == nil {
		return
	}
	c.proxied.once.Do(func() {
		late := time.AfterFunc(cmp.Or(c.guard.headTime, HeaderTimeout), func() { _ = c.Close() }) // the deadlines belong to the server
		defer late.Stop()
		header, err := readProxyHeader(c.Conn)
		if err != nil {
			c.guard.log.Debug("closed a connection without a valid PROXY header", "proxy", c.Conn.RemoteAddr(), "error", err)
			c.guard.countRefused(noProxyHeader)
			_ = c.Close()
			return
		}
		source, _, ok := header.TCPAddrs()
		if !ok || header.Command.IsLocal() {
			return
		}
		if c.proxied.source = source; !c.guard.adopt(c, source) {
			_ = c.Close()
		}
	})
}

// readProxyHeader reads a header of version 1 or 2. It reads no byte beyond it, because servers go on reading
// from the socket itself.
func readProxyHeader(from io.Reader) (*proxyproto.Header, error) {
	const shortestV1, longestV1, fixedV2 = len("PROXY UNKNOWN\r\n"), 107, 16
	var header bytes.Buffer
	read := func(n int) error {
		_, err := io.CopyN(&header, from, int64(n))
		return err
	}
	err := read(shortestV1)
	switch {
	case err != nil:
	case bytes.HasPrefix(header.Bytes(), proxyproto.SIGV2):
		if err = read(fixedV2 - shortestV1); err == nil {
			err = read(int(binary.BigEndian.Uint16(header.Bytes()[fixedV2-2:])))
		}
	case bytes.HasPrefix(header.Bytes(), proxyproto.SIGV1):
		for err == nil && header.Len() < longestV1 && !bytes.HasSuffix(header.Bytes(), []byte("\n")) {
			err = read(1)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the header: %w", err)
	}
	// The library refuses PROXY with an unspecified family, which like LOCAL and version 1's UNKNOWN names no client.
	if rest, v2 := bytes.CutPrefix(header.Bytes(), proxyproto.SIGV2); v2 && rest[0] == byte(proxyproto.PROXY) && rest[1] == byte(proxyproto.UNSPEC) {
		rest[0] = byte(proxyproto.LOCAL)
	}
	return proxyproto.Read(bufio.NewReader(&header))
}

// adopt counts a proxy's connection against its client, and reports whether the client's limit allows it.
func (g *Guard) adopt(c *conn, source net.Addr) bool {
	rules := g.rules.Load()
	client := rules.clientOf(source)
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.gone || !g.roomForClientLocked(rules, client) {
		return false
	}
	g.assignLocked(c, client)
	return true
}
