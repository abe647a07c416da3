package agent

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// stateOf returns a member's state as seen by the director.
func (m *members) stateOf(name string) gossip.MemberState {
	for _, x := range m.director.Members() {
		if x.Name == name {
			return x.State
		}
	}
	return ""
}

// slow makes the pods of a site take their time: 200 ms for a token.
func (s *site) slow(on bool) {
	factor := 1
	if on {
		factor = 40
	}
	for _, p := range s.pods {
		p.Slow(factor)
	}
}

// TestGracefulEnd stops an agent with a stream in flight. It must announce the
// shutdown, serve until Linger ends, and exit once the stream finishes.
func TestGracefulEnd(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.Linger = 2 * time.Second
	s := m.start(o, pods)
	m.waitForRegion("eu-west", "it serves", func(r *core.Region) bool { return !r.Draining })
	const tokens = 200
	s.slow(true)
	x, err := s.open("llama", "long", tokens)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}

	s.stop()
	stopped := time.Now()
	lingers := func() bool { return time.Since(stopped) < o.Linger }
	rhumbtest.Eventually(t, testTimeout, s.drains, "it drains")
	// On a slow machine Linger may already have ended, which is not a failure.
	if res, _, err := s.do(http.MethodGet, s.url("/v2/health/ready"), ""); lingers() && (err != nil || res.StatusCode != http.StatusBadRequest) {
		t.Errorf("readiness while it lingers: %v, %v", res, err)
	}
	if res, text, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("late", 1)); lingers() && (err != nil || res.StatusCode != http.StatusOK) {
		t.Errorf("a late request: %v %s, %v", res, text, err)
	}
	if res, text, err := s.do(http.MethodGet, s.adminURL("/healthz"), ""); err != nil || res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("healthz of an agent that stops: %v %s, %v", res, text, err)
	}
	if res, _, err := s.do(http.MethodPost, s.adminURL("/api/v1/drain"), `{"draining":false}`, "Content-Type", "application/json"); err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("undrain: %v, %v", res, err)
	}
	if !s.drains() {
		t.Error("an agent that stops can be undrained")
	}
	m.waitForRegion("eu-west", "it is stopping, which is not an override", func(r *core.Region) bool { return r.Stopping && !r.Draining })

	rhumbtest.Eventually(t, testTimeout, func() bool { return refused(s.Addrs()[0].String()) }, "new connections are refused")
	if lingers() {
		t.Errorf("new connections are refused after %v, want %v", time.Since(stopped), o.Linger)
	}
	select {
	case err := <-s.ended:
		t.Fatalf("agent exited with a stream open: %v", err)
	default:
	}
	s.slow(false)
	if events, err := x.readRemaining(); err != nil || events != tokens-1 {
		t.Errorf("the stream gave %d more events, %v; want %d", events, err, tokens-1)
	}
	if err := s.end(); err != nil {
		t.Errorf("ended with %v", err)
	}
	awaitClosed(t, s.adminListener.Addr().String())
	rhumbtest.Eventually(t, testTimeout, func() bool { return m.stateOf(o.Gossip.Name) == gossip.MemberLeft }, "the agent leaves gossip")
}

// TestGraceIsBounded has a stream outlast the grace: its client must see that it
// was cut.
func TestGraceIsBounded(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.Linger, o.Grace = 10*time.Millisecond, 50*time.Millisecond
	s := m.start(o, pods)
	s.slow(true)
	x, err := s.open("llama", "endless", 10_000)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}
	s.stop()
	if events, err := x.readRemaining(); err == nil {
		t.Errorf("a stream that was cut ended cleanly after %d more events", events)
	}
	if err := s.end(); err != nil {
		t.Errorf("ended with %v", err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return canceled(s) == 1 }, "the pod stopped generating")
}

// canceled counts the streams that pods stopped because the client
// disconnected.
func canceled(s *site) (n int64) {
	for _, p := range s.pods {
		n += p.Stats("llama").Canceled
	}
	return n
}

func TestKill(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	s := m.start(m.options("eu-west", "llama"))
	m.waitForRegion("eu-west", "it", func(*core.Region) bool { return true })
	s.slow(true)
	x, err := s.open("llama", "cut", 10_000)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}
	s.Kill()
	awaitClosed(t, s.Addrs()[0].String(), s.adminListener.Addr().String(), s.gossip.Addrs()[0].String())
	if events, err := x.readRemaining(); err == nil {
		t.Errorf("a stream of a killed agent ended cleanly after %d more events", events)
	}
	if err := s.end(); err != nil {
		t.Errorf("a killed agent ends with %v", err)
	}
	s.Kill() // idempotent
	rhumbtest.Eventually(t, testTimeout, func() bool { return canceled(s) == 1 }, "the pod stopped generating")
	if m.stateOf("eu-west/agent-1") == gossip.MemberLeft {
		t.Error("a killed agent left gossip gracefully")
	}
}

// TestKillWhileLeaving kills an agent that waits for its streams.
func TestKillWhileLeaving(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.Linger = time.Millisecond
	s := m.start(o, pods)
	s.slow(true)
	x, err := s.open("llama", "cut", 10_000)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}
	s.stop()
	rhumbtest.Eventually(t, testTimeout, func() bool { return refused(s.Addrs()[0].String()) }, "new connections are refused")
	s.Kill()
	if err := s.end(); err != nil {
		t.Errorf("ended with %v", err)
	}
	if _, err := x.readRemaining(); err == nil {
		t.Error("the stream ended cleanly")
	}
}

func TestKillBeforeRun(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, _ := m.options("eu-west", "llama")
	a, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	a.Kill()
	ended := make(chan error, 1)
	go func() { ended <- a.Run(context.Background()) }()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testTimeout):
		t.Fatal("it runs")
	}
}

// brokenSource emits pods and then fails permanently.
type brokenSource struct {
	discovery.Source
	broken chan error
}

// Run implements discovery.Source.
func (b brokenSource) Run(ctx context.Context, emit func([]core.Pod)) error {
	inner, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- b.Source.Run(inner, emit) }()
	select {
	case err := <-ended:
		return err
	case err := <-b.broken:
		stop()
		return errors.Join(err, <-ended)
	}
}

// TestComponentFailureStopsAgent checks that the agent exits when a component fails.
func TestComponentFailureStopsAgent(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	lost := errors.New("the source is lost")
	broken := make(chan error, 1)
	o.Sources[0] = brokenSource{o.Sources[0], broken}
	s := m.start(o, pods)
	broken <- lost
	if err := s.end(); !errors.Is(err, lost) {
		t.Errorf("ended with %v", err)
	}
	s.err = nil // it was expected
	awaitClosed(t, s.Addrs()[0].String())
}
