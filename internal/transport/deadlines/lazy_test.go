package deadlines

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// server records the deadlines that reach it.
type server struct {
	http.ResponseWriter
	began time.Time
	calls chan string
}

func (s *server) record(kind string, t time.Time) error {
	s.calls <- fmt.Sprintf("%s at %v for %v", kind, time.Since(s.began), max(0, time.Until(t)))
	return nil
}

func (s *server) SetReadDeadline(t time.Time) error  { return s.record("read", t) }
func (s *server) SetWriteDeadline(t time.Time) error { return s.record("write", t) }

func TestLazy(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		s := &server{began: time.Now(), calls: make(chan string, 20)}
		l := NewLazy(s)
		at := func(second int) time.Time { return s.began.Add(time.Duration(second) * time.Second) }
		_ = l.SetWriteDeadline(at(9))
		_ = l.SetReadDeadline(at(1))
		_ = l.SetReadDeadline(at(2))  // postponed
		_ = l.SetWriteDeadline(at(3)) // brought forward
		<-time.After(4 * time.Second)
		_ = l.SetReadDeadline(at(5))
		_ = l.SetReadDeadline(time.Time{}) // cleared
		<-time.After(2 * time.Second)
		_ = l.SetReadDeadline(at(0)) // in the past
		_ = l.SetWriteDeadline(at(8))
		l.Finish()
		_ = l.SetReadDeadline(at(0))
		<-time.After(time.Minute)
		close(s.calls)
		var got []string
		for call := range s.calls {
			got = append(got, call)
		}
		if want := []string{"read at 2s for 0s", "write at 3s for 0s", "read at 6s for 0s", "write at 6s for 2s"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
