package guard

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/regionstest"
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
	regionstest.Eventually(t, patience, func() bool { return p.guard.unread.Load() > limit }, "the limit is reached")
	upload("/read")
	if got, most := p.guard.unread.Load(), int64(limit+parked*2*unreadFloor+size); got > most {
		t.Errorf("%d bytes are unread, want at most %d", got, most)
	}
	close(release)
	uploads.Wait()
	regionstest.Eventually(t, patience, func() bool { return p.guard.unread.Load() < unreadFloor }, "the count returns to nothing")
}
