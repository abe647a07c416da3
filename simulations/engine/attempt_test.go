package engine

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// podAction is what a pod does with one attempt.
type podAction int

const (
	serves podAction = iota
	refusesConn
	returns500
	diesEarly     // after reading the request, before any output
	diesMidStream // after the first token
)

// sequencePods is large enough that no sequence runs out of pods.
const sequencePods = 12

// failureSequence scripts the attempts of one streamed request.
type failureSequence struct {
	name string
	// attempts lists every expected attempt. Any further attempt is served, so an
	// unexpected retry changes both the count and the result.
	attempts []podAction
	noResume bool
	want     clientResult
}

func (s failureSequence) action(attempt int) podAction {
	if attempt > len(s.attempts) {
		return serves
	}
	return s.attempts[attempt-1]
}

type clientResult string

const (
	gotResponse  clientResult = "complete response"
	gotError     clientResult = "error before any output"
	gotTruncated clientResult = "truncated stream"
)

// TestFailureSequences keeps the simulator in step with the real proxy. They share the retry
// policy, but each describes its attempts itself. Both must make the same attempts and reach the same result.
func TestFailureSequences(t *testing.T) {
	refusals := func(last podAction) []podAction {
		return append(slices.Repeat([]podAction{refusesConn}, proxy.DefaultLimits().Misses), last)
	}
	for _, s := range []failureSequence{
		{"no failure", []podAction{serves}, false, gotResponse},
		{"refused", []podAction{refusesConn, serves}, false, gotResponse},
		{"refused up to the limit", refusals(serves), false, gotResponse},
		{"dead pods beyond the limit", append(refusals(refusesConn), serves), false, gotResponse},
		{"error", []podAction{returns500, serves}, false, gotResponse},
		{"two errors", []podAction{returns500, returns500}, false, gotError},
		{"crash", []podAction{diesEarly, serves}, false, gotResponse},
		{"two crashes", []podAction{diesEarly, diesEarly}, false, gotError},
		{"refusals around a crash", []podAction{refusesConn, diesEarly, refusesConn, serves}, false, gotResponse},
		{"refused then error", []podAction{refusesConn, returns500, serves}, false, gotResponse},
		{"error then refused", []podAction{returns500, refusesConn, serves}, false, gotResponse},
		{"error then crash", []podAction{returns500, diesEarly, serves}, false, gotResponse},
		{"crash then error", []podAction{diesEarly, returns500}, false, gotError},
		{"cut", []podAction{diesMidStream, serves}, false, gotResponse},
		{"cut twice", []podAction{diesMidStream, diesMidStream}, false, gotTruncated},
		{"cut without resume", []podAction{diesMidStream}, true, gotTruncated},
		{"crash then cut", []podAction{diesEarly, diesMidStream}, false, gotTruncated},
		{"error then cut", []podAction{returns500, diesMidStream, serves}, false, gotResponse},
		{"cut then refused", []podAction{diesMidStream, refusesConn, serves}, false, gotResponse},
		{"cut then error", []podAction{diesMidStream, returns500, serves}, false, gotResponse},
		{"cut then two errors", []podAction{diesMidStream, returns500, returns500, serves}, false, gotResponse},
		{"cut then crash", []podAction{diesMidStream, diesEarly}, false, gotTruncated},
	} {
		for name, play := range map[string]func(*testing.T, failureSequence) (int, clientResult){
			"engine": playOnEngine, "proxy": playOnProxy,
		} {
			t.Run(s.name+"/"+name, func(t *testing.T) {
				if attempts, got := play(t, s); attempts != len(s.attempts) || got != s.want {
					t.Errorf("got %s after %d attempts, want %s after %d", got, attempts, s.want, len(s.attempts))
				}
			})
		}
	}
}

func playOnProxy(t *testing.T, s failureSequence) (int, clientResult) {
	var attempts atomic.Int32
	var dying atomic.Bool // the next health check fails
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Connection", "close") // every attempt must dial
		action := s.action(int(attempts.Load()))
		dying.Store(action == diesEarly || action == diesMidStream)
		switch action {
		case returns500:
			http.Error(w, `{"error":"failed"}`, http.StatusInternalServerError)
			return
		case diesEarly:
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"model_name":"llama","text_output":" first","finish_reason":"None","num_output_tokens":1}`+"\n\n")
		_ = http.NewResponseController(w).Flush()
		if action == diesMidStream {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, `data: {"model_name":"llama","text_output":" last","finish_reason":"stop","num_output_tokens":1}`+"\n\n")
	}))
	defer backend.Close()

	addr := netip.MustParseAddrPort(backend.Listener.Addr().String())
	var set []core.Pod
	for i := range sequencePods {
		set = append(set, core.Pod{
			ID: core.PodID(fmt.Sprint("pod-", i)), HTTP: addr, Models: []core.PodModel{{Name: "llama", Slots: 8}},
		})
	}
	local := placement.New(placement.DefaultOptions("eu"))
	pods, now := local.Pool, time.Now()
	pods.SetPods(now, set)
	for _, p := range set {
		pods.SetChecks(now, p.ID, "llama", verdict.Checks{Finding: verdict.Passing})
		pods.SetFacts(now, p.ID, "llama", core.Facts{Fingerprint: core.Fingerprint{Version: 1, ConfigHash: 1}})
	}
	profile, err := resume.NewProfile("vllm")
	if err != nil {
		t.Fatal(err)
	}
	o := proxy.DefaultOptions(local)
	o.Routes = map[core.ModelName]proxy.Route{"llama": {Profile: profile, NoResume: s.noResume}}
	o.Check = func(_ context.Context, id core.PodID) {
		if dying.Swap(false) {
			pods.SetChecks(time.Now(), id, "llama", verdict.Checks{Finding: verdict.NotReady})
		}
	}
	o.DialPod = func(ctx context.Context, network, address string) (net.Conn, error) {
		if n := int(attempts.Add(1)); s.action(n) == refusesConn {
			dying.Store(n > o.Limits.Misses) // earlier refusals cause no check
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	p := proxy.New(o)
	defer p.CloseIdle()
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.Forward(w, r, &core.Query{Request: core.Request{Model: "llama", Replayable: true, Streams: true, Frontend: core.HTTP}})
	}))
	defer gateway.Close()

	res, err := gateway.Client().Post(gateway.URL+"/v2/models/llama/generate_stream", "application/json",
		strings.NewReader(`{"text_input":"x","parameters":{"stream":true,"max_tokens":100}}`))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	t.Logf("status %d, read error %v, body %q", res.StatusCode, err, body)
	result := gotResponse
	switch {
	case res.StatusCode != http.StatusOK:
		result = gotError
	case err != nil || !strings.Contains(string(body), `" last"`) || strings.Contains(string(body), `"error"`):
		result = gotTruncated
	}
	return int(attempts.Load()), result
}

func playOnEngine(t *testing.T, s failureSequence) (int, clientResult) {
	d := parse(t, "world: {regions: [{name: eu, at: aws/eu-west-1}]}")
	d.World.Regions[0].Models[0].Pods, d.World.Resume = sequencePods, !s.noResume
	w, err := newWorld(d, &Rhumb{})
	if err != nil {
		t.Fatal(err)
	}
	w.directors = nil             // only the agent takes part
	w.clock.Run(10 * time.Second) // let probes find the pods ready

	c := &scriptedCaller{sequence: s, region: w.regions[0]}
	c.exchange = c.region.nextAgent().enter(
		core.Query{Request: core.Request{Model: "llama", Replayable: true, Streams: true}}, work{prompt: 100, answer: 100, streams: true}, c, queueGrant{})
	w.clock.Run(time.Minute)
	if left := w.Left(); len(left) > 0 {
		t.Errorf("leaked: %v", left)
	}
	return c.attempts, c.result
}

// scriptedCaller receives a simulated response and injects the sequence's failures.
type scriptedCaller struct {
	sequence failureSequence
	region   *region
	exchange *exchange
	attempts int
	result   clientResult
}

// prepareAttempt applies the next action to all pods, since the pool may pick any of them.
func (c *scriptedCaller) prepareAttempt() {
	c.attempts++
	for _, p := range c.region.pods {
		p.state, p.fails = up, 0
		switch c.sequence.action(c.attempts) {
		case refusesConn:
			p.state = dead
		case returns500:
			p.fails = 1
		}
	}
}

func (c *scriptedCaller) notify(e requestEvent) {
	kill := func() { c.exchange.pod.kill() }
	if e.trying {
		c.prepareAttempt()
	}
	switch action := c.sequence.action(c.attempts); {
	case !e.sent:
	case action == diesEarly:
		c.region.w.clock.After(0, kill)
	case action == diesMidStream:
		c.region.w.clock.After(100*time.Millisecond, kill)
	}
}

func (*scriptedCaller) first() {}

func (c *scriptedCaller) ended(how outcome) {
	switch {
	case how == served:
		c.result = gotResponse
	case c.exchange.started:
		c.result = gotTruncated
	default:
		c.result = gotError
	}
}
