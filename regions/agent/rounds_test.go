package agent

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// pipePod is a one-port pod in memory, for tests in virtual time.
type pipePod struct {
	pages       sync.Map // path to body
	connections atomic.Int64
	hung, dead  atomic.Bool
}

func (p *pipePod) dial(context.Context, string, string) (net.Conn, error) {
	if p.dead.Load() {
		return nil, syscall.ECONNREFUSED
	}
	p.connections.Add(1)
	client, server := net.Pipe()
	go func() {
		defer func() { _ = server.Close() }()
		r, err := http.ReadRequest(bufio.NewReader(server))
		if err != nil || p.hung.Load() {
			_, _ = io.Copy(io.Discard, server)
		} else if body, ok := p.pages.Load(r.URL.Path); ok {
			_, _ = fmt.Fprintf(server, "HTTP/1.1 200 OK\r\n\r\n%s", body)
		} else {
			_, _ = io.WriteString(server, "HTTP/1.1 404 Not Found\r\n\r\n")
		}
	}()
	return client, nil
}

// watchPipePod runs an agent in virtual time whose only pod lists that many models.
func watchPipePod(t *testing.T, owner string, models int, checks Probe) (*Agent, *pipePod) {
	t.Helper()
	pod := &pipePod{}
	var entries []string
	for i := range models {
		entries = append(entries, fmt.Sprintf(`{"id":"m%d","owned_by":%q}`, i, owner))
	}
	pod.pages.Store("/v1/models", `{"data":[`+strings.Join(entries, ",")+`]}`)
	for _, path := range []string{"/health", "/ready", "/model_info", "/props"} {
		pod.pages.Store(path, "{}")
	}
	pod.pages.Store("/metrics", "vllm:num_requests_running 0\nsglang:num_running_reqs 0\nllamacpp:requests_processing 0\n")
	source, err := discovery.NewStatic([]core.Pod{{ID: "p", HTTP: netip.MustParseAddrPort("192.0.2.1:8000"), Models: []core.PodModel{{Name: core.AnyModel}}}})
	if err != nil {
		t.Fatal(err)
	}
	o := standaloneOptions()
	o.Admin.Listen, o.Linger, o.Sources, o.Dial, o.Probe = "", 0, []discovery.Source{source}, pod.dial, checks
	o.ListenStream = func(context.Context, string, string) (net.Listener, error) {
		return memnet.Listen(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 80}), nil
	}
	a, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	<-time.After(time.Second)
	if got := a.pool.Models(time.Now(), nil); len(got) != models || got[models-1].Pods.Ready != 1 || got[models-1].Fingerprint == (core.Fingerprint{}) {
		t.Fatalf("after a second, the models are %+v", got)
	}
	return a, pod
}

// timeUntil returns how long it takes until the pod's first model has the given verdict.
func timeUntil(a *Agent, kind verdict.Kind) time.Duration {
	began := time.Now()
	for a.pool.Pods()[0].Verdict != kind && time.Since(began) < time.Minute {
		<-time.After(10 * time.Millisecond)
	}
	return time.Since(began)
}

func TestConnectionsToAnIdlePod(t *testing.T) {
	for _, c := range []struct {
		owner    string
		models   int
		interval time.Duration
		most     float64 // per second
	}{
		{"vllm", 1, 0, 5}, {"vllm", 20, 0, 5}, {"sglang", 20, 0, 5}, {"llamacpp", 20, 0, 5}, {"other", 20, 0, 5},
		{"vllm", 20, 2 * time.Second, 1.5},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			_, pod := watchPipePod(t, c.owner, c.models, Probe{Interval: c.interval})
			before := pod.connections.Load()
			<-time.After(time.Minute)
			rate := float64(pod.connections.Load()-before) / 60
			if t.Logf("%+v: %.2f connections a second", c, rate); rate > c.most {
				t.Fail()
			}
		})
	}
}

func TestDetectionTimes(t *testing.T) {
	const poll = 10 * time.Millisecond
	sleep := func(awake int) func(*pipePod) {
		return func(p *pipePod) {
			p.pages.Store("/metrics", fmt.Sprintf("vllm:num_requests_running 0\nvllm:engine_sleep_state{sleep_state=\"awake\"} %d\n", awake))
		}
	}
	hang := func(on bool) func(*pipePod) { return func(p *pipePod) { p.hung.Store(on) } }
	die := func(on bool) func(*pipePod) { return func(p *pipePod) { p.dead.Store(on) } }
	for name, c := range map[string]struct {
		checks       Probe
		fail, repair func(*pipePod)
		want         verdict.Kind
		least, most  time.Duration
		back         time.Duration
	}{
		"crash":                     {Probe{}, die(true), die(false), verdict.Dead, 0, 500 * time.Millisecond, 500 * time.Millisecond},
		"hang":                      {Probe{}, hang(true), hang(false), verdict.Paused, 4 * time.Second, 4500 * time.Millisecond, 2 * time.Second},
		"hang with a 5 s timeout":   {Probe{Timeout: 5 * time.Second}, hang(true), hang(false), verdict.Paused, 10 * time.Second, 10500 * time.Millisecond, 5 * time.Second},
		"sleep of a pod left alone": {Probe{}, sleep(0), sleep(1), verdict.Paused, 0, 5500 * time.Millisecond, 500 * time.Millisecond},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			a, pod := watchPipePod(t, "vllm", 20, c.checks)
			c.fail(pod)
			if took := timeUntil(a, c.want); took < c.least || took > c.most+poll {
				t.Errorf("%s: %v after %v, want %v to %v", name, c.want, took, c.least, c.most)
			}
			c.repair(pod)
			if took := timeUntil(a, verdict.Serving); took > c.back+poll {
				t.Errorf("%s: serving after %v, want at most %v", name, took, c.back)
			}
		})
	}
}
