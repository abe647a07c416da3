package proxy_test

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// TestErrorsAreRetriedBeyondTheBudgetWhileThatHelps fails many requests at once, as a router does that loses a worker.
func TestErrorsAreRetriedBeyondTheBudgetWhileThatHelps(t *testing.T) {
	const requests = 6
	for _, c := range []struct {
		status int
		futile bool // a request has just failed although it was retried
		want   int32
	}{
		{http.StatusGatewayTimeout, false, requests},
		{http.StatusInternalServerError, false, requests},
		{http.StatusGatewayTimeout, true, 2},
		{http.StatusInternalServerError, true, 2},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			g := newVirtualRig(t, 2, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Invalid") != "" {
					http.Error(w, "{}", c.status)
					return
				}
				if podOf(r) != "a" {
					<-time.After(time.Second) // no retry is refunded before all have begun
					healthyChat(t)(w, r)
					return
				}
				_, _ = io.Copy(io.Discard, r.Body)
				<-time.After(5 * time.Second)
				http.Error(w, `{"message":"Request deadline exceeded"}`, c.status)
			})
			g.engine = engine.Dynamo
			time.AfterFunc(time.Second, func() {
				if g.admit("b"); c.futile {
					g.stream(streamChat, "Invalid", "yes")
				}
			})
			var served atomic.Int32
			var clients sync.WaitGroup
			for range requests {
				clients.Go(func() {
					if w, _ := g.stream(streamChat); w.Code == http.StatusOK {
						served.Add(1)
					}
				})
			}
			if clients.Wait(); served.Load() != c.want {
				t.Errorf("%+v: %d of %d requests were served", c, served.Load(), requests)
			}
		})
	}
}
