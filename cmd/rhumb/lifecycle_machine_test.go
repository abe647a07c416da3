package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

// This file operates the machines of a lifecycle, as a user and a client would.

const (
	engineURL     = "http://127.0.0.1:8000"
	directorAdmin = "http://127.0.0.1:8088"
)

// testMachine is a region, with or without a director. Before the fleet exists, the first one runs rhumb serve.
type testMachine struct {
	region   string
	director string // empty if it has none
	location string
	addr     netip.Addr
	home     string

	daemon *testProcess // nil while it is stopped

	// The remaining fields belong to the model.
	hasState  bool // false from the loss of its disk until it has got the fleet's changes
	confirmed int  // the oldest version of the keys by which it may judge clients
}

// testProcess is a command that runs in the background.
type testProcess struct {
	command string
	output  logBuffer
	cancel  context.CancelFunc
	exit    chan int
}

// commandResult is what a command has reported.
type commandResult struct {
	code           int
	stdout, stderr string
}

func (r commandResult) String() string {
	return fmt.Sprintf("exit %d\n%s%s", r.code, r.stdout, r.stderr)
}

// initFlags returns the flags with which rhumb init adds the machine.
func (m *testMachine) initFlags() string {
	flags := fmt.Sprintf(" --region %s,location=%s,address=%s", m.region, m.location, m.addr)
	if m.director != "" {
		flags += fmt.Sprintf(" --director %s,region=%s", m.director, m.region)
	}
	return flags
}

// enter makes the next command run on m.
func (l *lifecycle) enter(m *testMachine, line string) (args []string) {
	l.note("  %s$ rhumb %s", m.region, line)
	l.t.Setenv(home.Variable, m.home)
	l.network.enter(m.addr)
	return strings.Fields(line)
}

func (l *lifecycle) run(m *testMachine, line string) (r commandResult) {
	r.code, r.stdout, r.stderr = rhumb(l.t, l.enter(m, line)...)
	return r
}

func (l *lifecycle) mustRun(m *testMachine, line string) commandResult {
	r := l.run(m, line)
	if r.code != exitOK {
		l.t.Fatalf("rhumb %s: %v", line, r)
	}
	return r
}

func (l *lifecycle) mustFail(line string) {
	if r := l.run(l.first(), line); r.code == exitOK {
		l.t.Fatalf("rhumb %s reports a success that is impossible: %v", line, r)
	}
}

// spawn starts a command, and returns when it waits for something.
func (l *lifecycle) spawn(m *testMachine, line string) *testProcess {
	args := l.enter(m, line)
	ctx, cancel := context.WithCancel(l.t.Context())
	p := &testProcess{command: args[0], cancel: cancel, exit: make(chan int, 1)}
	l.processes.Go(func() { p.exit <- run(ctx, args, &p.output, &p.output) })
	synctest.Wait()
	return p
}

func (l *lifecycle) mustEnd(p *testProcess) {
	defer p.cancel()
	if code := <-p.exit; code != exitOK {
		l.t.Fatalf("rhumb %s: exit %d\n%s", p.command, code, &p.output)
	}
}

func (l *lifecycle) start(m *testMachine) {
	if l.isFleet() {
		m.daemon = l.spawn(m, "run --require-keys")
	} else {
		m.daemon = l.spawn(m, "serve --require-keys --backend "+engineURL)
	}
}

func (l *lifecycle) stop(machines ...*testMachine) {
	for _, m := range machines {
		if m.daemon == nil {
			continue
		}
		l.note("  %s stops", m.region)
		m.daemon.cancel()
		l.mustEnd(m.daemon)
		l.network.release(m.addr)
		m.daemon = nil
	}
}

// loseDisks stops machines and deletes their state directories.
func (l *lifecycle) loseDisks(machines ...*testMachine) {
	l.stop(machines...)
	for _, m := range machines {
		l.remove(m.home)
		m.hasState = false
	}
}

func (l *lifecycle) remove(dir string) {
	l.note("  %s is lost", filepath.Base(dir))
	l.must(os.RemoveAll(dir))
}

func (l *lifecycle) must(err error) {
	if l.t.Helper(); err != nil {
		l.t.Fatal(err)
	}
}

// admit runs a command that invites exactly the given machines, and joins each. It stops those that must restart.
func (l *lifecycle) admit(line string, machines ...*testMachine) {
	inviter := l.spawn(l.first(), line+" --advertise "+l.first().addr.String())
	var outdated []*testMachine
	for _, m := range machines {
		if r := l.mustRun(m, "join "+l.awaitInvitation(inviter, m)+" --backend "+engineURL); strings.Contains(r.stdout, "Restart rhumb run") {
			outdated = append(outdated, m)
		}
	}
	l.mustEnd(inviter)
	l.stop(outdated...)
}

// awaitInvitation returns a machine's invitation. The inviter first asks all agents for their rules, and a lost one delays that.
func (l *lifecycle) awaitInvitation(inviter *testProcess, m *testMachine) string {
	for range 15 {
		if invitation := regexp.MustCompile(m.region + `@\S+`).FindString(inviter.output.String()); invitation != "" {
			return invitation
		}
		<-time.After(time.Second)
		synctest.Wait()
	}
	l.t.Fatalf("%s is not invited:\n%s", m.region, &inviter.output)
	return ""
}

func regionsOf(machines []*testMachine) string {
	return strings.Join(mapSlice(machines, func(m *testMachine) string { return m.region }), " ")
}

// serveEngine runs an inference server on m that responds at once.
func (l *lifecycle) serveEngine(m *testMachine) {
	mux := http.NewServeMux()
	for pattern, body := range map[string]string{
		"GET /health":          `{}`,
		"GET /v1/models":       `{"object":"list","data":[{"id":"llama","object":"model"}]}`,
		"POST /v1/completions": `{"choices":[{"text":"Paris","finish_reason":"stop"}],"usage":{"prompt_tokens":1,"completion_tokens":1}}`,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, body)
		})
	}
	at := netip.AddrPortFrom(m.addr, 8000)
	server, listener := &http.Server{Handler: mux}, l.network.listenAt(at, at)
	go func() { _ = server.Serve(listener) }()
	l.t.Cleanup(func() { _ = server.Close() })
}

// clientOn returns a client that runs on m. The caller closes its connections.
func (l *lifecycle) clientOn(m *testMachine) *http.Client {
	transport := &http.Transport{DialContext: l.network.dialerOf(m.addr), TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

func (l *lifecycle) send(client *http.Client, method, url, token, body string) (*http.Response, []byte) {
	req, err := http.NewRequestWithContext(l.t.Context(), method, url, strings.NewReader(body))
	l.must(err)
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	res, err := client.Do(req)
	l.must(err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	l.must(err)
	return res, text
}

// adminURLs returns those of the machine's daemons, with the gateway's first.
func (l *lifecycle) adminURLs(m *testMachine) []string {
	switch {
	case !l.isFleet():
		return []string{"http://" + defaultServeAdmin}
	case m.director == "":
		return []string{directorAdmin}
	default:
		return []string{"http://127.0.0.1:8089", directorAdmin}
	}
}

func (l *lifecycle) askAdmin(m *testMachine, url string) (ok bool, body []byte) {
	if len(m.daemon.exit) > 0 {
		l.t.Fatalf("%s has exited", m.region)
	}
	token, _ := os.ReadFile(filepath.Join(m.home, home.MemberName, scaffold.AdminTokenFile)) // rhumb serve has none
	client := l.clientOn(m)
	defer client.CloseIdleConnections()
	res, body := l.send(client, http.MethodGet, url, strings.TrimSpace(string(token)), "")
	return res.StatusCode == http.StatusOK, body
}

func (l *lifecycle) isReady(m *testMachine, admin string) bool {
	ready, _ := l.askAdmin(m, admin+"/readyz")
	return ready
}

// changesDigest identifies the changes that a daemon holds.
func (l *lifecycle) changesDigest(m *testMachine, admin string) string {
	var coverage operator.Coverage
	_, body := l.askAdmin(m, admin+"/api/v1/coverage")
	l.must(json.Unmarshal(body, &coverage))
	return coverage.Changes
}

// tryToken sends an inference request to the gateway of the client's machine.
func (l *lifecycle) tryToken(client *http.Client, token string) tokenVerdict {
	gateway := "http://" + defaultServeAddr
	if l.isFleet() {
		gateway = "https://127.0.0.1:443"
	}
	res, _ := l.send(client, http.MethodPost, gateway+"/v1/completions", token, `{"model":"llama","prompt":"Hello"}`)
	return tokenVerdict{status: res.StatusCode, limit: res.Header.Get("X-Ratelimit-Limit-Requests")}
}
