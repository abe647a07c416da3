package probeclient

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
)

// maxReply limits the bytes read for a response, allowing for headers and chunk framing added by proxies.
const maxReply = 2*challenge.MaxAnswer + 16<<10

// conn is an HTTP/1.1 connection that carries one request at a time.
type conn struct {
	raw      net.Conn
	stream   net.Conn // raw, or TLS over it
	dialed   time.Time
	requests int
	reusable bool // the last response was read to its end, and the server keeps the connection
}

// close skips TLS's closing alert, which could block.
func (c *conn) close() { _ = c.raw.Close() }

// get sends a request, and returns the body if the status is 200.
func (c *conn) get(ctx context.Context, url string) ([]byte, addresses.Result) {
	// A past deadline interrupts pending reads and writes.
	stop := context.AfterFunc(ctx, func() { _ = c.raw.SetDeadline(time.Unix(1, 0)) })
	c.requests++
	c.reusable = false
	status, body, err := c.exchange(ctx, url)
	if !stop() {
		c.reusable = false
	}
	// A timeout on a held connection proves no route, unlike one after the address has accepted a new connection.
	return body, addresses.Result{Status: status, Reached: err == nil || c.requests == 1, Err: err}
}

func (c *conn) exchange(ctx context.Context, url string) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	if err := req.Write(c.stream); err != nil {
		return 0, nil, fmt.Errorf("send the probe: %w", err)
	}
	reader := bufio.NewReader(io.LimitReader(c.stream, maxReply))
	resp, err := http.ReadResponse(reader, req)
	if err != nil {
		return 0, nil, fmt.Errorf("read the probe response: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	// Only the status of another response matters, so its body is not waited for.
	hasArrived := resp.ContentLength >= 0 && resp.ContentLength <= int64(reader.Buffered())
	if resp.StatusCode != http.StatusOK && !hasArrived {
		c.close() // or closing the body would read it
		return resp.StatusCode, nil, nil
	}
	if body, err = io.ReadAll(io.LimitReader(resp.Body, challenge.MaxAnswer+1)); err != nil {
		return 0, nil, fmt.Errorf("read the probe response: %w", err)
	}
	isFinal := resp.StatusCode >= http.StatusOK
	c.reusable = isFinal && !resp.Close && len(body) <= challenge.MaxAnswer && reader.Buffered() == 0
	if resp.StatusCode != http.StatusOK {
		body = nil
	}
	return resp.StatusCode, body, nil
}
