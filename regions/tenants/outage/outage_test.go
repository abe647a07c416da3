package outage

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestFreezeIsNoticedWithoutDirectors(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		virtualtime.Test(t, func(t *testing.T) {
			var skipped atomic.Int64
			now := func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
			w := NewWatch(now)
			w.State = func(net.Conn, time.Duration) State { return Closed }
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go func() { _ = w.Run(ctx) }()
			w.Heard()
			begun := now()
			<-time.After(tickEvery - time.Millisecond)
			if frozen {
				skipped.Store(int64(10 * time.Second))
			} else {
				<-time.After(10 * time.Second)
			}
			if got := w.Lost(ctx, nil, begun, true); got != frozen {
				t.Errorf("frozen: %t, but lost: %t", frozen, got)
			}
		})
	}
}

func TestShutdownDecidesFromWhatIsKnown(t *testing.T) {
	for _, c := range []struct {
		state   State
		silence time.Duration // of the directors, during the request
		lost    bool
	}{
		{Silent, 20 * time.Second, true},
		{Closed, 20 * time.Second, true},
		{Alive, 20 * time.Second, false},
		{Silent, time.Second, false},
		{Closed, time.Second, false},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := NewWatch(time.Now)
			w.State = func(net.Conn, time.Duration) State { return c.state }
			w.Heard()
			begun := time.Now()
			<-time.After(c.silence)
			w.Heard()
			ctx, stop := context.WithTimeout(t.Context(), checkEvery/2)
			defer stop()
			if got := w.Lost(ctx, nil, begun, true); got != c.lost {
				t.Errorf("%+v: got %t", c, got)
			}
		})
	}
}

func TestResponseThatEndsAtTheRepairIsLost(t *testing.T) {
	for untilDirector, want := range map[time.Duration]bool{time.Second: true, 2 * time.Second: true, 4 * time.Second: false} {
		virtualtime.Test(t, func(t *testing.T) {
			w := NewWatch(time.Now)
			w.State = func(net.Conn, time.Duration) State { return Closed }
			w.Heard()
			begun := time.Now()
			<-time.After(10 * time.Second)
			defer time.AfterFunc(untilDirector, w.Heard).Stop()
			if got := w.Lost(t.Context(), nil, begun, true); got != want {
				t.Errorf("a director is heard after %s: lost is %t", untilDirector, got)
			}
		})
	}
}

// The gateway itself closes a connection that it has retired, a second after the last response.
func TestClosingASilentConnectionDoesNotShowThatTheResponseArrived(t *testing.T) {
	for name, c := range map[string]struct {
		running            time.Duration // after the last message of a director
		hearsDirectorAgain bool
		lost               bool
	}{
		"ends just after the cut":   {running: 100 * time.Millisecond, lost: true},
		"ends long after the cut":   {running: 5 * time.Second, lost: true},
		"only the client is silent": {running: 100 * time.Millisecond, hearsDirectorAgain: true},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := NewWatch(time.Now)
			w.State = func(_ net.Conn, age time.Duration) State {
				if age < time.Second {
					return Silent
				}
				return Closed
			}
			w.Heard()
			begun := time.Now()
			if c.hearsDirectorAgain {
				defer time.AfterFunc(2*time.Second, w.Heard).Stop()
			}
			<-time.After(c.running)
			if got := w.Lost(t.Context(), nil, begun, true); got != c.lost {
				t.Errorf("%s: lost is %t", name, got)
			}
		})
	}
}
