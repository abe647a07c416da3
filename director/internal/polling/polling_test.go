package polling

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPollsShareAConnection(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var dials, open atomic.Int64
		l := memnet.Listen(&net.TCPAddr{})
		s := &http.Server{IdleTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		s.ConnState = func(_ net.Conn, state http.ConnState) {
			open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
		}
		go func() { _ = s.Serve(l) }()
		defer func() { _ = s.Close() }()
		c := New(func(ctx context.Context, _ string) (net.Conn, error) {
			dials.Add(1)
			conn, err := l.Dial(ctx, &net.TCPAddr{})
			if err != nil {
				return nil, err
			}
			return conn, conn.SetDeadline(time.Now().Add(10 * time.Second)) // as gossip does
		})
		poll := func(member string, after time.Duration) {
			wakeup.Sleep(t.Context(), after)
			resp, err := (&http.Client{Transport: c.To(member)}).Get("https://agent/")
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
		}
		expect := func(when string, wantDials, wantOpen int64) {
			if synctest.Wait(); dials.Load() != wantDials || open.Load() != wantOpen {
				t.Errorf("%s: %d dials and %d open, want %d and %d", when, dials.Load(), open.Load(), wantDials, wantOpen)
			}
		}
		for range 12 {
			poll("a", 5*time.Second)
		}
		expect("after a minute", 1, 1)
		poll("a", 30*time.Second)
		expect("after the member's idle timeout", 2, 1)
		poll("b", 0)
		c.Keep("b")
		poll("b", 0)
		expect("after a member has gone", 3, 1)
		c.Close("b")
		expect("after a failure", 3, 0)
	})
}
