package guard

import (
	"net/http"
	"slices"
	"testing"
	"time"
)

func TestLostConnectionsAreCountedWithTheirLimit(t *testing.T) {
	now := time.Unix(1000, 0)
	var lost []string
	g := New(Options{
		Limits: Limits{Connections: 9, PerClient: 1}, Now: func() time.Time { return now },
		Lost: func(what, limit string) { lost = append(lost, what+": "+limit) },
	})
	g.Attach(&http.Server{ReadHeaderTimeout: HeaderTimeout})
	busy, silent, idle := g.track(from("192.0.2.1")), g.track(from("192.0.2.2")), g.track(from("192.0.2.3"))
	g.onConnState(busy, http.StateActive)
	g.onConnState(idle, http.StateIdle)
	g.track(from("192.0.2.1"))
	_ = g.track(from("192.0.2.4")).Close() // a balancer's TCP check
	now = now.Add(HeaderTimeout)
	for _, c := range []*conn{busy, silent, silent, idle} {
		_ = c.Close()
	}
	want := []string{
		"connection refused: the client has 1; see agent.limits.connections_per_client",
		"connection closed: no request within 300 s; see agent.limits.header_timeout",
	}
	if !slices.Equal(lost, want) {
		t.Errorf("got %q, want %q", lost, want)
	}
}

func TestUnusedConnectionsAreBounded(t *testing.T) {
	g := New(Options{})
	limit := g.rules.Load().unused
	idle, busy := from("192.0.2.1"), from("192.0.2.1")
	g.onConnState(g.track(idle), http.StateIdle)
	g.onConnState(g.track(busy), http.StateActive)
	for range limit + 10 {
		g.track(from("192.0.2.2"))
	}
	if open := g.Connections(); open != limit+1 || idle.closed || busy.closed {
		t.Errorf("%d connections are open, want %d; closed the idle one: %v, and the busy one: %v", open, limit+1, idle.closed, busy.closed)
	}
	if few, many := unusedLimit(50_000, 1024), unusedLimit(300_000, 1<<20); few != 512 || many != 100_000 {
		t.Errorf("the limits are %d with few files, and %d with many connections", few, many)
	}
}
