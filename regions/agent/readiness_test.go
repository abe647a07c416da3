package agent

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

func TestStartupCheck(t *testing.T) {
	for _, c := range []struct {
		name  string
		s     startup
		ready bool
	}{
		{"has pods", startup{complete: true, pods: 1, peerPods: 3}, true},
		{"discovery never answers", startup{running: time.Hour}, false},
		{"pods are not probed yet", startup{complete: true}, false},
		{"the region is at zero pods", startup{running: startupWait, complete: true}, true},
		{"only this agent lacks pods", startup{running: time.Hour, complete: true, peerPods: 2}, false},
		{"one source fails for this agent only", startup{running: time.Hour, pods: 2, peerPods: 4}, false},
		{"one source fails for all agents", startup{running: startupWait, pods: 2, peerPods: 2}, true},
	} {
		if err := c.s.check(); (err == nil) != c.ready {
			t.Errorf("%s: got %v, want ready = %v", c.name, err, c.ready)
		}
	}
}

// An agent that is blind does not become ready beside a working one, although /healthz passes.
func TestReadyz(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	working := m.start(m.options("eu-west", "llama"))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		status, _ := working.get(working.adminURL("/readyz"))
		return status == http.StatusOK
	}, "the working agent is ready")

	o, _ := m.options("eu-west", "llama")
	o.Gossip.Name, o.Sources = "eu-west/new", []discovery.Source{silentSource{}}
	blind := m.start(o, nil)
	if status, body := blind.get(blind.adminURL("/readyz")); status != http.StatusServiceUnavailable || !strings.Contains(body, "discovery") {
		t.Errorf("/readyz before discovery answers: %d %s", status, body)
	}
	if status, body := blind.get(blind.adminURL("/healthz")); status != http.StatusOK {
		t.Errorf("/healthz: %d %s", status, body)
	}
	working.stopped.Store(1)
	if status, _ := working.get(working.adminURL("/readyz")); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz during shutdown: %d", status)
	}
}
