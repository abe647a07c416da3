package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// httpSender returns a function that sends one request. HTTP/1.1 never repeats a POST. HTTP/2 repeats only one that a GOAWAY
// declares unread, which is how that protocol closes a connection.
func httpSender(t *testing.T, base, token string, transport *http.Transport) func() error {
	t.Cleanup(transport.CloseIdleConnections)
	return func() error {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/v2/models/m/generate", strings.NewReader(`{"text_input":"hi","max_tokens":3}`))
		req.Header.Set("Authorization", "Bearer "+token)
		if transport.Protocols == nil {
			req.GetBody = nil
		}
		res, err := transport.RoundTrip(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", res.Status, text)
		}
		return err
	}
}

func grpcSender(t *testing.T, base, token string) func() error {
	conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(base, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry())
	failOn(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
	return func() error {
		_, err := pb.NewGRPCInferenceServiceClient(conn).ModelInfer(ctx, &pb.ModelInferRequest{
			ModelName: "m",
			Inputs: []*pb.ModelInferRequest_InferInputTensor{
				{Name: "text_input", Datatype: "BYTES", Shape: []int64{1}, Contents: &pb.InferTensorContents{BytesContents: [][]byte{[]byte("hi")}}},
				{Name: "max_tokens", Datatype: "INT32", Shape: []int64{1}, Contents: &pb.InferTensorContents{IntContents: []int32{3}}},
			},
		})
		return err
	}
}

func TestRestartsUnderLoadLoseNothing(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	o, model := tritontest.DefaultOptions(), tritontest.DefaultModel("m")
	model.InterToken, model.Flavour, model.Coupled = 20*time.Millisecond, tritontest.TRTLLM, true
	o.Models = append(o.Models, model)
	pod := tritontest.New(o)
	failOn(t, pod.Start(t.Context()))
	t.Cleanup(pod.Close)
	r := newRestartRig(t)
	r.configure(fmt.Sprintf("probe: {interval: 100ms}, discovery: [{type: static, pods: [{name: p, http: %q, grpc: %q}]}]", pod.Addr(), pod.GRPCAddr()))
	token, spentToken := createKey(t, "load", "--tokens-per-day", "100M"), createKey(t, "spent", "--tokens-per-day", "1")
	r.start()
	spend := httpSender(t, r.URL, spentToken, &http.Transport{DisableKeepAlives: true})
	failOn(t, spend())

	var http2 http.Protocols
	http2.SetUnencryptedHTTP2(true)
	var served atomic.Int64
	var clients sync.WaitGroup
	loading, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for name, send := range map[string]func() error{
		"HTTP/1.1":        httpSender(t, r.URL, token, &http.Transport{MaxConnsPerHost: 2}),
		"new connections": httpSender(t, r.URL, token, &http.Transport{DisableKeepAlives: true}),
		"HTTP/2":          httpSender(t, r.URL, token, &http.Transport{Protocols: &http2}),
		"gRPC":            grpcSender(t, r.URL, token),
	} {
		for range 2 {
			clients.Go(func() {
				for loading.Err() == nil {
					if err := send(); err != nil {
						t.Errorf("%s: %v", name, err)
						return
					}
					served.Add(1)
				}
			})
		}
	}
	var last restarted
	for range 20 {
		expectOutput(t, "usage --by key", `spent +1 `) // the process has read the usage file, and can hand it on
		last = r.restart()
		if err := spend(); err == nil || !strings.HasPrefix(err.Error(), "429") {
			t.Fatalf("the spent key got %v", err)
		}
	}
	stop()
	clients.Wait()
	expectOutput(t, "usage --by key", fmt.Sprintf(`load +%d `, served.Load()))
	failOn(t, syscall.Kill(last.New.PID, syscall.SIGTERM))
	r.awaitExit()
	if got, want := recordedUsage(t), (map[string]int64{"load": served.Load(), "spent": 1}); !maps.Equal(got, want) {
		t.Errorf("the usage file has %v, want %v", got, want)
	}
	t.Logf("%d requests", served.Load())
}

func expectChat(t *testing.T, base, token string, want int) {
	t.Helper()
	if got := chatStatus(t, http.DefaultClient, base, token); got != want {
		t.Errorf("status %d, want %d", got, want)
	}
}

// keptConnection opens a connection, and returns a function that sends a further request on it.
func keptConnection(t *testing.T, base, token string) (status func() int) {
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(base, "http://"))
	failOn(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	status = func() int {
		fmt.Fprintf(conn, "GET /v1/models HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", token)
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		failOn(t, err)
		defer res.Body.Close()
		return res.StatusCode
	}
	if got := status(); got != http.StatusOK {
		t.Fatalf("status %d", got)
	}
	return status
}

func TestRestartOverlap(t *testing.T) {
	backend, r := newHoldingBackend(t), newRestartRig(t)
	r.configure("backends: [" + backend.url + "]")
	long, leaked := createKey(t, "long", "--tokens-per-day", "900"), createKey(t, "leaked")
	rhumb(t, "teams", "set", "research", "--tokens-per-month", "900")
	monthly := createKey(t, "monthly", "--team", "research")
	slow := createKey(t, "slow", "--requests-per-minute", "1")
	r.start()
	finish, askOld := backend.stream(t, r.URL, long), keptConnection(t, r.URL, leaked)
	finishMonthly := backend.stream(t, r.URL, monthly)
	expectChat(t, r.URL, slow, http.StatusOK)

	r.configure("backends: [" + backend.url + "], learn_slots: false")
	expectOutput(t, "check config "+r.config, `needs a restart for agent.learn_slots; run rhumb restart`)
	result := r.restart()
	expectOutput(t, "check config "+r.config, `needs no restart`)
	if result.Requests != 2 {
		t.Errorf("%d requests are left, want 2", result.Requests)
	}
	expectChat(t, r.URL, slow, http.StatusTooManyRequests)
	if code, _, errs := rhumb(t, "keys", "revoke", "leaked"); code != exitOK {
		t.Fatal(errs)
	}
	if got := askOld(); got != http.StatusUnauthorized {
		t.Errorf("the old process gave the revoked key %d", got)
	}
	expectChat(t, r.URL, leaked, http.StatusUnauthorized)

	// The streams outlast even the stop of the new process, and are still billed and counted.
	failOn(t, syscall.Kill(result.New.PID, syscall.SIGTERM))
	rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, r.URL, leaked) == 0 }, "the port closes")
	finish()
	finishMonthly()
	r.awaitExit()
	if got := recordedUsage(t)["long"]; got != 1 {
		t.Errorf("the stream has %d records", got)
	}
	s, _ := startServe(t, "--backend", backend.url)
	expectChat(t, s.URL, long, http.StatusTooManyRequests)
	expectChat(t, s.URL, monthly, http.StatusTooManyRequests)
}

func TestFailedRestartLeavesTheOldProcess(t *testing.T) {
	r, good := newRestartRig(t), "backends: ["+chatBackend(t)+"]"
	r.configure(good)
	token := createKey(t, "team")
	r.start()
	taken, err := os.Create(filepath.Join(t.TempDir(), "taken.jsonl"))
	failOn(t, err)
	defer taken.Close()
	failOn(t, syscall.Flock(int(taken.Fd()), syscall.LOCK_EX))
	faults := []struct{ script, settings, want string }{
		{"no program", "", "exec format error"},
		{"#!/bin/sh\nexit 3", "", "exit status 3"},
		{"", ", balance: best", "serve.yaml:1"},
		{"", ", usage: {file: " + taken.Name() + "}", "another agent is writing"}, // after the old process has closed its files
	}
	for _, f := range faults {
		r.install(f.script)
		r.configure(good + f.settings)
		if code, _, errs := rhumb(t, "restart"); code != exitFailed || !strings.Contains(errs, f.want) {
			t.Errorf("exit %d, %s; want %q", code, errs, f.want)
		}
		expectChat(t, r.URL, token, http.StatusOK)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool { return recordedUsage(t)["team"] == int64(len(faults)) }, "the old process writes its records")
	r.configure(good)
	if result := r.restart(); result.Old.PID != r.first.Process.Pid {
		t.Errorf("replaced process %d, want the first", result.Old.PID)
	}
}

func TestRestartPrefersTheRunningGatewayToAFleet(t *testing.T) {
	backend, r := newHoldingBackend(t), newRestartRig(t)
	r.configure("backends: [" + backend.url + "]")
	r.start()
	failOn(t, home.Context{Source: "init", Admin: []string{backend.url}}.Save())
	if got := r.restart().Old.PID; got != r.first.Process.Pid {
		t.Errorf("replaced process %d, want %d", got, r.first.Process.Pid)
	}
}

func TestRestartEndsWhenTheNewProcessDies(t *testing.T) {
	backend, r := newHoldingBackend(t), newRestartRig(t)
	r.configure("backends: [" + backend.url + "]")
	r.start()
	backend.stream(t, r.URL, "")
	failOn(t, syscall.Kill(r.restart().New.PID, syscall.SIGKILL))
	r.awaitExit() // so that systemd starts the service again
	if !strings.Contains(r.logged(), "may lack a record") {
		t.Error("the stream's record was not logged")
	}
}

func TestUsageWarnsOnlyIfTheOldProcessIsKilled(t *testing.T) {
	for _, isKilled := range []bool{false, true} {
		backend, r := newHoldingBackend(t), newRestartRig(t)
		r.configure("backends: [" + backend.url + "]")
		r.start()
		if isKilled {
			backend.stream(t, r.URL, "")
		}
		result := r.restart()
		if isKilled {
			failOn(t, syscall.Kill(result.Old.PID, syscall.SIGKILL))
		}
		failOn(t, syscall.Kill(result.New.PID, syscall.SIGTERM))
		r.awaitExit()
		_, errs, code := runUsage(t, "--since", "1d", "--strict", os.Getenv(home.Variable))
		if (code != exitOK) != isKilled || strings.Contains(errs, "not all of it was kept") != isKilled {
			t.Errorf("killed is %t: got status %d and %q", isKilled, code, errs)
		}
	}
}

func TestStartDuringDrainTakesOverTheState(t *testing.T) {
	backend, r := newHoldingBackend(t), newRestartRig(t)
	r.configure("backends: [" + backend.url + "]")
	spent, long, team := createKey(t, "spent", "--tokens-per-day", "900"), createKey(t, "long", "--tokens-per-day", "900"), createKey(t, "team")
	r.start()
	expectChat(t, r.URL, spent, http.StatusOK)
	finish := backend.stream(t, r.URL, long)
	failOn(t, r.first.Process.Signal(syscall.SIGTERM))
	explained := regexp.MustCompile(`requests=1 .*m on .*rhumb restart`)
	rhumbtest.Eventually(t, waitTimeout, func() bool { return explained.MatchString(r.logged()) }, "the log explains the wait")

	s, stop := startServe(t, "--backend", backend.url)
	expectChat(t, s.URL, team, http.StatusOK)
	finish()
	r.awaitExit()
	expectOutput(t, "usage --by key --admin "+s.Dashboard, `team +1 `)
	expectChat(t, s.URL, spent, http.StatusTooManyRequests)
	expectChat(t, s.URL, long, http.StatusTooManyRequests)
	stop()
	if got, want := recordedUsage(t), (map[string]int64{"spent": 1, "long": 1, "team": 1}); !maps.Equal(got, want) {
		t.Errorf("the usage file has %v, want %v", got, want)
	}
}
