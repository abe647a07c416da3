package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// waitTimeout is generous enough for a loaded machine.
const waitTimeout = 30 * time.Second

// logBuffer collects a daemon's log. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (j *logBuffer) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

// count returns the number of occurrences of a substring.
func (j *logBuffer) count(what string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Count(j.text.String(), what)
}

func (j *logBuffer) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}

// testAgent is an agent started from a command line and configuration files.
type testAgent struct {
	*configtest.Files
	t    *testing.T
	at   netip.Addr
	pod  *tritontest.Pod
	path string
	log  *logBuffer
}

// prepareAgent starts a pod and writes the files of an agent that requires API keys.
func prepareAgent(t *testing.T) *testAgent {
	t.Helper()
	a := layout.Random().Net.Addr().As4()
	at := netip.AddrFrom4([4]byte{a[0], a[1], 7, 1})
	o := tritontest.DefaultOptions()
	o.Name, o.Addr, o.MetricsAddr = "pod-0", at.String()+":0", ""
	m := tritontest.DefaultModel("llama")
	m.PrefillPerToken, m.InterToken, m.BatchPenalty = 0, 5*time.Millisecond, 0
	o.Models = append(o.Models, m)
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)

	s := &testAgent{Files: configtest.New(t, time.Now()), t: t, at: at, pod: pod, log: &logBuffer{}}
	s.Region("eu-west", "eu-west", s.Now, 90*configtest.Day, configtest.Endpoint(t, "http://"+at.String()+":8080"))
	s.Write("keys.yaml", "keys: []\n")
	s.path = s.Write("agent.yaml", strings.NewReplacer(
		"127.0.0.1:0", at.String()+":7946", "127.0.0.1:1", pod.Addr(), "127.0.0.1:8080", at.String()+":8080",
	).Replace(keyedAgentConfig)+"  linger: 0s\nadmin: {listen: \""+at.String()+":8088\"}\n")
	return s
}

// startAgent starts a pod and an agent that requires API keys, and has no director to wait for.
func startAgent(t *testing.T) *testAgent {
	t.Helper()
	s := prepareAgent(t)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan int, 1)
	go func() {
		done <- run(ctx, []string{"agent", "-c", s.path, "--set", "agent.limits.drain_timeout=1s", "--set", "gossip.require_changes=false"}, io.Discard, s.log)
	}()
	t.Cleanup(func() {
		stop()
		if code := <-done; code != exitOK {
			t.Errorf("the agent exited with %d:\n%s", code, s.log)
		}
	})
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		status, err := s.request("", "/v2/health/ready", "")
		return err == nil && status == http.StatusOK
	}, "the agent is ready")
	return s
}

// request sends a GET, or a POST if body is set, and returns the status.
func (s *testAgent) request(token, path, body string) (int, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(context.Background(), method, "http://"+s.at.String()+":8080"+path, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, res.Body)
	return res.StatusCode, errors.Join(err, res.Body.Close())
}

// hangup sends SIGHUP and waits for a new log line containing what.
func (s *testAgent) hangup(what string) {
	s.t.Helper()
	before := s.log.count(what)
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		s.t.Fatal(err)
	}
	rhumbtest.Eventually(s.t, waitTimeout, func() bool { return s.log.count(what) > before }, "the log contains "+what)
}

const (
	taken   = "msg=\"configuration reloaded\""
	refused = "msg=\"configuration not reloaded"

	// server is served by the gateway itself, so the result depends only on the key and not on a pod,
	// which slow probes could eject.
	server   = "/v2"
	generate = "/v2/models/llama/generate"
)

// TestAgentReloads reloads the keys file 100 times under load. Requests with a valid key must never
// fail, an invalid file must change nothing, and environment and flag overrides must persist.
func TestAgentReloads(t *testing.T) {
	t.Setenv("RHUMB_AGENT_LIMITS_BODY", "2KiB")
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	s := startAgent(t)
	token := func(id string) string {
		t.Helper()
		k, err := makeKey(keyring.Key{ID: id}, s.Path("pepper"), s.Path("keys.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		return k.Token
	}
	lasting := token("lasting")
	s.hangup(taken)

	var done, failed atomic.Int64
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if status, err := s.request(lasting, server, ""); err != nil || status != http.StatusOK {
					failed.Add(1)
					t.Errorf("a request under load: %d, %v", status, err)
					return
				}
				done.Add(1)
			}
		})
	}
	last := ""
	for n := range 100 {
		before := done.Load()
		last = token(fmt.Sprintf("key-%d", n))
		s.hangup(taken)
		rhumbtest.Eventually(t, waitTimeout, func() bool { return done.Load() >= before+3 || failed.Load() > 0 }, "requests go on")
	}
	good := s.text()
	s.Write("agent.yaml", good+"log: {level: debug}\nzzz: 1\n")
	s.hangup(refused)
	if status, err := s.request(last, server, ""); err != nil || status != http.StatusOK {
		t.Errorf("the last key before the broken file: %d, %v", status, err)
	}
	close(stop)
	clients.Wait()
	s.Write("agent.yaml", good)
	s.Write("keys.yaml", "keys: []\n")
	s.hangup(taken)
	if done.Load() < 300 || failed.Load() > 0 {
		t.Errorf("%d requests done, %d failed:\n%s", done.Load(), failed.Load(), s.log)
	}
	for what, c := range map[string]struct {
		token string
		want  int
	}{"no key": {"", 401}, "a key that is gone": {lasting, 401}} {
		if status, err := s.request(c.token, server, ""); err != nil || status != c.want {
			t.Errorf("%s: %d, %v; want %d", what, status, err, c.want)
		}
	}
	after := token("after")
	s.hangup(taken)
	for size, want := range map[int]int{1: http.StatusOK, 3 << 10: http.StatusRequestEntityTooLarge} {
		rhumbtest.Eventually(t, waitTimeout, func() bool {
			status, err := s.request(after, generate, fmt.Sprintf(`{"text_input":%q}`, strings.Repeat("x", size)))
			return err == nil && status == want
		}, fmt.Sprintf("a body of %d bytes is answered with %d, by the environment's limit of 2 KiB", size, want))
	}
	if s.log.count("zzz: no such key") == 0 || s.log.count("level=DEBUG") > 0 {
		t.Errorf("want the error and no debug lines in the log:\n%s", s.log)
	}
	s.Write("agent.yaml", good+"log: {level: debug}\n")
	s.hangup(taken)
	if status, err := s.request("", "/v2/health/live", ""); err != nil || status != http.StatusOK {
		t.Errorf("health: %d, %v", status, err)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool { return s.log.count("level=DEBUG") > 0 }, "the log's level has changed")
}

// text reads the configuration file.
func (s *testAgent) text() string {
	s.t.Helper()
	b, err := os.ReadFile(s.path)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(b)
}

// The daemons' help must explain how to override a setting.
func TestHelpExplainsSettings(t *testing.T) {
	for _, daemon := range []string{"agent", "director"} {
		_, stdout, _ := rhumb(t, daemon, "--help")
		for _, want := range []string{"RHUMB_SECTION_KEY", "--set", "SIGHUP", "deploy/" + daemon + ".yaml", "rhumb check config"} {
			if !strings.Contains(stdout, want) {
				t.Errorf("rhumb %s --help does not mention %s:\n%s", daemon, want, stdout)
			}
		}
	}
}
