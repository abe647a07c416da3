package agent

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestHealthzFailsWhileTheStatusLoopIsStalled(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	s := m.start(m.options("eu-west", "llama"))
	await := func(want int, what string) {
		t.Helper()
		rhumbtest.Eventually(t, 2*time.Minute, func() bool {
			status, _ := s.get(s.adminURL("/healthz"))
			return status == want
		}, what)
	}
	s.podsMu.Lock() // the loop takes this lock in each step
	release := sync.OnceFunc(s.podsMu.Unlock)
	defer release()
	await(http.StatusServiceUnavailable, "/healthz reports the stall")
	release()
	await(http.StatusOK, "/healthz recovers")
}
