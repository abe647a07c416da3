package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// directorConfig configures a director with no regions.
const directorConfig = `
admin: {listen: "ADDR:8088"}
gossip: {bind: "ADDR:7946", key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone: {name: inference.test, serial: 1, ns: [{name: ns1, addresses: [ADDR]}]}
director: {dns: {listen: ["ADDR:5300"]}, state_file: ns1.state}
`

// startDirector runs a director until the test finishes or end is called.
func startDirector(t *testing.T, f *configtest.Files, at netip.Addr) (end func()) {
	t.Helper()
	path := f.Write("ns1.yaml", strings.ReplaceAll(directorConfig, "ADDR", at.String()))
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan int, 1)
	log := &logBuffer{}
	go func() { done <- run(ctx, []string{"director", "-c", path}, io.Discard, log) }()
	var ended bool
	end = func() {
		if ended {
			return
		}
		ended = true
		stop()
		if code := <-done; code != exitOK {
			t.Errorf("the director exited with %d:\n%s", code, log)
		}
	}
	t.Cleanup(end)
	rhumbtest.Eventually(t, waitTimeout, func() bool { return log.count("director started") > 0 }, "the director runs")
	return end
}

// TestOverrideCommands runs the override commands against a real director.
func TestOverrideCommands(t *testing.T) {
	f := configtest.New(t, time.Now())
	f.Director("ns1", "ns1")
	a := layout.Random().Net.Addr().As4()
	at := netip.AddrFrom4([4]byte{a[0], a[1], 9, 1})
	end := startDirector(t, f, at)
	for _, name := range []string{"alice", "bob"} {
		if code, _, errs := rhumb(t, "keygen", "operator", name, "--out", f.Dir, "--fleet", f.Path("fleet.pem"), "--fleet-key", f.Path("fleet.key")); code != exitOK {
			t.Fatal(errs)
		}
	}
	steps := []struct {
		args string // command resolves --as and adds --admin
		code int
		want string // substring of stdout or stderr
	}{
		{"overrides", exitOK, "no active overrides"},
		{"freeze", exitUsage, "rhumb keygen operator"},
		{"freeze --as carol", exitUsage, "carol.pem: no such file or directory; create the certificate and key with rhumb keygen operator"},
		{"freeze --as ns1 --reason audit", exitUsage, "overrides require an operator certificate"},
		{"freeze --as alice", exitUsage, "needs a reason"},
		{"freeze --as alice --reason audit --expires 800h", exitUsage, "at most 31 days"},
		{"unfreeze --as alice", exitUsage, "no matching override"},
		{"freeze --as alice --reason audit", exitOK, "freeze, until "},
		{"freeze --as bob --reason holiday", exitOK, "by alice: audit"},
		{"drain eu-west --as alice --reason gpus", exitUsage, `no region "eu-west"`},
		{"drain EU --as alice --reason gpus", exitUsage, "lower-case"},
		{"weight eu-west 150 --as alice", exitUsage, "0% to 100%"},
		{"weight eu-west 0.5 --as alice", exitUsage, "0.5% or 50%"},
		{"pin 192.0.2.7 eu-west --as alice --reason x", exitUsage, `no region "eu-west"`},
		{"unpin 192.0.2.7 --as alice", exitUsage, "no matching override"},
		{"explain 192.0.2.7", exitFailed, "no region serves"},
		{"explain here", exitUsage, "want an IP address"},
		{"overrides", exitOK, "holiday"},
	}
	for _, s := range steps {
		code, out, errs := command(t, f, at, s.args)
		if code != s.code || !strings.Contains(out+errs, s.want) || (code == exitOK) != (errs == "") {
			t.Errorf("%s: exit %d, want %d with %q\n%s%s", s.args, code, s.code, s.want, out, errs)
		}
	}
	end()
	if code, _, errs := command(t, f, at, "overrides"); code != exitFailed || !strings.Contains(errs, "cannot reach the admin API") {
		t.Errorf("without a director: %d %s", code, errs)
	}
	startDirector(t, f, at)
	_, out, _ := command(t, f, at, "overrides -o json")
	var s override.Standing
	if err := json.Unmarshal([]byte(out), &s); err != nil || len(s.Holds) != 1 || s.Holds[0].Owner != "bob" {
		t.Errorf("after a restart: %v\n%s", err, out)
	}
}

func command(t *testing.T, f *configtest.Files, at netip.Addr, line string) (code int, out, errs string) {
	t.Helper()
	args := append(strings.Fields(line), "--admin", at.String()+":8088")
	for i := range args {
		if args[i] == "--as" {
			args[i+1] = f.Path(args[i+1])
		}
	}
	return rhumb(t, args...)
}

// awaitEmpty must not succeed while requests remain or after the drain was removed.
func TestAwaitEmpty(t *testing.T) {
	const drained = `{"holds":[{"do":"drain","region":"eu-west","owner":"alice"}]}`
	for _, c := range []struct {
		name   string
		orders []string // one response per poll
		left   []int
		want   string // in the error; none if empty
	}{
		{"it becomes empty", []string{drained, drained}, []int{1, 0}, ""},
		{"the drain is ended", []string{drained, `{"holds":[]}`}, []int{1, 0}, "no longer drained"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			polls := 0
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answer := `{"ttl_ms":0}`
				switch now := min(polls, len(c.left)-1); r.URL.Path {
				case "/api/v1/regions":
					answer = fmt.Sprintf(`[{"id":"eu-west","models":[{"in_flight":%d}]}]`, c.left[now])
				case overridesPath:
					answer = c.orders[now]
					polls++
				}
				_, _ = fmt.Fprint(w, answer)
			}))
			defer srv.Close()
			director, err := adminclient.New(adminclient.Options{Address: strings.TrimPrefix(srv.URL, "http://")})
			if err != nil {
				t.Fatal(err)
			}
			err = awaitEmpty(t.Context(), &cobra.Command{}, director, "eu-west", false)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
			if polls != len(c.left) {
				t.Errorf("%d polls, want %d", polls, len(c.left))
			}
		})
	}
}

// On timeout, the error includes the expected completion time.
func TestAwaitEmptyEstimate(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"ttl_ms":0}`
		switch r.URL.Path {
		case "/api/v1/regions":
			answer = `[{"id":"eu-west","empty_in_ms":90000,"models":[{"in_flight":3}]}]`
		case overridesPath:
			answer = `{"holds":[{"do":"drain","region":"eu-west","owner":"alice"}]}`
			cancel()
		}
		_, _ = fmt.Fprint(w, answer)
	}))
	defer srv.Close()
	director, err := adminclient.New(adminclient.Options{Address: strings.TrimPrefix(srv.URL, "http://")})
	if err != nil {
		t.Fatal(err)
	}
	err = awaitEmpty(ctx, &cobra.Command{}, director, "eu-west", false)
	if err == nil || !strings.Contains(err.Error(), "3 requests left; expected to finish at about ") {
		t.Error(err)
	}
}

func TestDrainWithADeadlineReportsWhatStayed(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	polls := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"ttl_ms":0}`
		switch r.URL.Path {
		case "/api/v1/regions":
			if polls++; polls == 2 {
				cancel() // the deadline
				<-r.Context().Done()
			}
			answer = `[{"id":"eu-west","models":[{"in_flight":2,"spillover":[{"region":"us-east","in_flight":5}]}]}]`
		case overridesPath:
			answer = `{"holds":[{"do":"drain","region":"eu-west","owner":"operator"}]}`
		}
		_, _ = fmt.Fprint(w, answer)
	}))
	defer srv.Close()
	director, err := adminclient.New(adminclient.Options{Address: strings.TrimPrefix(srv.URL, "http://")})
	if err != nil {
		t.Fatal(err)
	}
	var notes strings.Builder
	cmd := &cobra.Command{}
	cmd.SetErr(&notes)
	err = awaitEmpty(ctx, cmd, director, "eu-west", true)
	if !errors.Is(err, errStranded) || !strings.Contains(err.Error(), "2 requests could not move") || !strings.Contains(notes.String(), "5 requests run in other regions") {
		t.Errorf("got %v and %q", err, &notes)
	}
}
