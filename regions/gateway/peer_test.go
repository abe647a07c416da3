package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// fakeSpiller is a Spiller with one peer region.
type fakeSpiller struct {
	placetest.NoTargets
	ends chan core.End
}

func (a fakeSpiller) Forward(time.Time, core.Query) (*place.QueueLease, bool) {
	return &place.QueueLease{SpillLease: a}, true
}
func (a fakeSpiller) Region() core.RegionID { return "there" }
func (fakeSpiller) Uploaded(time.Time)      {}

func (a fakeSpiller) Endpoint() core.Endpoint {
	return core.Endpoint{Scheme: "http", Host: "there", Port: 8080}
}
func (a fakeSpiller) Done(_ time.Time, out core.Outcome) { a.ends <- out.End }

// link is a connection that can be black-holed.
type link struct {
	net.Conn
	dead *atomic.Bool
	cut  chan struct{} // closed with the connection
	once sync.Once
}

func (l *link) Write(p []byte) (int, error) {
	if l.dead.Load() {
		return len(p), nil
	}
	return l.Conn.Write(p)
}

func (l *link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.dead.Load() {
		<-l.cut
		return 0, net.ErrClosed
	}
	return n, err
}

func (l *link) Close() error {
	l.once.Do(func() { close(l.cut) })
	return l.Conn.Close()
}

// TestBlackHoledRegionEndsStream checks that a stream from a black-holed region ends once the link cannot
// have been down only briefly, while one from a slow region survives.
func TestBlackHoledRegionEndsStream(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		door := listenInMemory()
		protocols := new(http.Protocols)
		protocols.SetUnencryptedHTTP2(true)
		there := &http.Server{Protocols: protocols, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			wait(5 * time.Minute)
			_, _ = io.WriteString(w, "data: a thought\n\n")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})}
		var g sync.WaitGroup
		g.Go(func() { _ = there.Serve(door) })
		var dead atomic.Bool
		o := proxy.DefaultOptions(placement.New(placement.DefaultOptions("here")))
		o.Local.Places.Spill = fakeSpiller{ends: make(chan core.End, 1)}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := door.dial(ctx, network, addr)
			return &link{Conn: c, dead: &dead, cut: make(chan struct{})}, err
		}
		forward := proxy.New(o)
		front, client := listenInMemory(), &http.Transport{}
		client.DialContext = front.dial
		here := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			forward.Forward(w, r, &core.Query{Request: core.Request{Model: "llama", Replayable: true, Streams: true}})
		})}
		g.Go(func() { _ = here.Serve(front) })
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://here/v2/models/llama/generate_stream", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		res, err := client.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		begun := make([]byte, 7)
		if _, err := io.ReadFull(res.Body, begun); err != nil || string(begun) != "data: a" {
			t.Fatalf("%q, %v", begun, err)
		}
		dead.Store(true)
		at := time.Now()
		if text, err := io.ReadAll(res.Body); err == nil {
			t.Errorf("a stream whose region vanished ended well, with %q", text)
		}
		if took := time.Since(at); took < 11*time.Second || took > 12*time.Second {
			t.Errorf("it ended after %v", took)
		}
		if end := <-o.Local.Places.Spill.(fakeSpiller).ends; end != core.EndPodLost {
			t.Errorf("it ended as %v", end)
		}
		_ = res.Body.Close()
		client.CloseIdleConnections()
		_ = here.Close()
		forward.CloseIdle()
		_ = there.Close()
		g.Wait()
		wait(time.Second)
	})
}
