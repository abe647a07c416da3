package guard

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// Unread bodies must stay within the limit, must not delay other clients, and must still be readable later.
func TestUnreadBodiesAreBounded(t *testing.T) {
	const limit, parked, size = 256 << 10, 8, 900 << 10 // net/http's default window is 1 MiB
	release := make(chan struct{})
	p := serve(t, false, Limits{Unread: limit}, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/hello":
			return
		case "/parked":
			<-release
		}
		n, _ := io.Copy(io.Discard, r.Body)
		_, _ = fmt.Fprint(w, n)
	})
	upload := func(path string) {
		client, _ := p.client(func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) })
		for _, c := range []struct {
			path, want string
			size       int
		}{{"/hello", "", 0}, {path, fmt.Sprint(size), size}} {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, p.url+c.path, bytes.NewReader(make([]byte, c.size)))
			res, err := client.Do(r)
			if err != nil {
				t.Error(err)
				return
			}
			if text, _ := io.ReadAll(res.Body); string(text) != c.want {
				t.Errorf("%s: the handler read %s bytes, want %s", c.path, text, c.want)
			}
			_ = res.Body.Close()
		}
	}
	var uploads sync.WaitGroup
	for range parked {
		uploads.Go(func() { upload("/parked") })
	}
	rhumbtest.Eventually(t, patience, func() bool { return p.guard.unread.Load() > limit }, "the limit is reached")
	upload("/read")
	if got, most := p.guard.unread.Load(), int64(limit+parked*2*unreadFloor+size); got > most {
		t.Errorf("%d bytes are unread, want at most %d", got, most)
	}
	close(release)
	uploads.Wait()
	rhumbtest.Eventually(t, patience, func() bool { return p.guard.unread.Load() < unreadFloor }, "the count returns to nothing")
}

// On a busy machine, a connection can receive much before its first handler starts.
func TestBytesCountBeforeTheFirstHandler(t *testing.T) {
	g := New(Options{Limits: DefaultLimits()})
	near, far := net.Pipe()
	c := g.track(near)
	defer func() { _ = c.Close() }()
	go func() { _, _ = far.Write(make([]byte, 1000)) }()
	if _, err := io.ReadFull(c, make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	if c.countUnread().settle(); g.unread.Load() != 1000 {
		t.Errorf("%d bytes are counted, want 1000", g.unread.Load())
	}
	if c.stopCounting(); g.unread.Load() != 0 {
		t.Errorf("%d bytes of HTTP/1 are counted", g.unread.Load())
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A handler can lose the CPU between emptying its body and updating the count.
func TestBytesThatFollowAReadStayCounted(t *testing.T) {
	const framing, read, later = 9, 100, 5000
	u := &unread{total: new(atomic.Int64)}
	u.received(framing + read)
	body := u.count(io.NopCloser(readerFunc(func([]byte) (int, error) {
		u.received(later)
		return read, nil
	})))
	if _, _ = body.Read(make([]byte, 2*read)); u.total.Load() != later {
		t.Errorf("%d bytes are counted, want %d", u.total.Load(), later)
	}
}
