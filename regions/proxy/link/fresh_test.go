package link

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// A call that cannot be sent twice must not lose its new connection to another one.
func TestSimultaneousFreshCalls(t *testing.T) {
	pod := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	pod.Config.Protocols = new(http.Protocols)
	pod.Config.Protocols.SetUnencryptedHTTP2(true)
	pod.Start()
	defer pod.Close()
	l := New(Options{Dial: Dialer().DialContext, Timeout: time.Minute, Now: time.Now})
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for range 50 {
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, pod.URL, io.NopCloser(strings.NewReader("x")))
				res, err := l.To(Target{Scheme: "http", GRPC: true}).RoundTrip(r)
				if err != nil {
					t.Error(err)
					return
				}
				_ = res.Body.Close()
			}
		})
	}
	all.Wait()
}
