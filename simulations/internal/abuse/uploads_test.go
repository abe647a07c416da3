package abuse

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// TestSimultaneousUploads checks that large HTTP/2 uploads, each on its own connection, are all served within the
// memory budget.
func TestSimultaneousUploads(t *testing.T) {
	const size = 4_000_000
	n, body := scaled(10, 1000), strings.Repeat("x", size)
	v := attack(t, nil)
	b := v.startBystanders(fmt.Sprintf("%d uploads of 4 MB", n))
	// Connect first, and with small buffers, so that the clients do not starve the pod, which shares their process.
	var conns []*http.ClientConn
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(context.Context, string, string) (net.Conn, error) {
		c := v.dial()
		return c, c.(*net.TCPConn).SetWriteBuffer(64 << 10)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	for range n {
		c, err := transport.NewClientConn(t.Context(), "http", v.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		conns = append(conns, c)
	}
	var all sync.WaitGroup
	for _, c := range conns {
		all.Go(func() {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+v.addr+"/v2/models/llama/infer", strings.NewReader(body))
			res, err := c.RoundTrip(r)
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			if text, err := io.ReadAll(res.Body); string(text) != strconv.Itoa(size) {
				t.Errorf("got %d %q, %v", res.StatusCode, text, err)
			}
		})
	}
	all.Wait()
	b.done(float64(2 * (256 + n/5))) // http2_buffer and 200 KiB per connection, and as much garbage
	v.checkNoPodFailures()
}
