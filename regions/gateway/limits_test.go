package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// limitedPod returns a Forwarder that calls a function in place of a pod.
func limitedPod(pod http.HandlerFunc) gateway.Forwarder {
	return gatewaytest.Func(func(w http.ResponseWriter, r *http.Request, _ core.Query) { pod(w, r) })
}

// limitedGateway has one key, whose ID is "team", and a clock that the test sets.
type limitedGateway struct {
	*gateway.Gateway
	token string
	now   time.Time
	pod   http.HandlerFunc
}

func newLimitedGateway(t *testing.T, limits quota.Limits) *limitedGateway {
	keys, tokens := ring(t, keyring.Key{ID: "team", Limits: limits})
	g := &limitedGateway{token: tokens[0], now: time.Date(2026, 4, 1, 23, 0, 0, 0, time.UTC)}
	g.pod = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }
	o := gateway.DefaultOptions(limitedPod(func(w http.ResponseWriter, r *http.Request) { g.pod(w, r) }))
	o.Policy.Keys, o.Now = keys, func() time.Time { return g.now }
	o.VerifySpill = func(*http.Request, time.Time) (core.SpilledIn, error) {
		return core.SpilledIn{From: "us", Model: "llama", Key: "team"}, nil
	}
	g.Gateway = gateway.New(o)
	return g
}

func chatRequest(token string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "/v1/chat/completions", strings.NewReader(`{"model":"llama","messages":[{"role":"user","content":"Hello"}]}`))
	r.Header.Set("Authorization", "Bearer "+token)
	return r
}

func (g *limitedGateway) send(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+g.token)
	g.ServeHTTP(w, r)
	return w
}

func (g *limitedGateway) chat() *httptest.ResponseRecorder { return g.send(chatRequest(g.token)) }

// expectResponse checks a response's status and pairs of header names and values.
func expectResponse(t *testing.T, w *httptest.ResponseRecorder, status int, headers ...string) {
	t.Helper()
	if w.Code != status {
		t.Errorf("status %d, want %d: %s", w.Code, status, w.Body)
	}
	for pair := range slices.Chunk(headers, 2) {
		if got := strings.Join(w.Result().Header.Values(pair[0]), ", "); got != pair[1] {
			t.Errorf("%s: %q, want %q", pair[0], got, pair[1])
		}
	}
}

func TestRequestLimit(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{RequestsPerMinute: 2})
	spilled := chatRequest(g.token)
	spilled.Header.Set("Rhumb-Spill", "token")
	expectResponse(t, g.send(spilled), 200, "X-Ratelimit-Limit-Requests", "")
	expectResponse(t, g.chat(), 200, "X-Ratelimit-Limit-Requests", "2", "X-Ratelimit-Remaining-Requests", "1", "X-Ratelimit-Limit-Tokens", "")

	g.now = g.now.Add(20 * time.Second)
	g.pod = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Add("X-Ratelimit-Remaining-Requests", "5000")
		w.WriteHeader(http.StatusOK)
	}
	expectResponse(t, g.chat(), 200, "X-Ratelimit-Remaining-Requests", "0")

	g.now = g.now.Add(500 * time.Millisecond)
	w := g.chat()
	expectResponse(t, w, 429, "Retry-After", "40", "Rhumb-Reason", "limit-requests", "X-Ratelimit-Reset-Requests", "59.5s", "X-Should-Retry", "")
	if want := `"message":"this API key has reached its limit of 2 requests per minute; retry in 40s"`; !strings.Contains(w.Body.String(), want) {
		t.Errorf("body %s, want %s", w.Body, want)
	}
	expectResponse(t, g.send(httptest.NewRequest(http.MethodGet, "/v2/models/llama/ready", nil)), 200)

	// The message is a ModelInferRequest that names the model.
	call := httptest.NewRequest(http.MethodPost, "/inference.GRPCInferenceService/ModelInfer", strings.NewReader("\x00\x00\x00\x00\x07\x0a\x05llama"))
	call.ProtoMajor = 2
	call.Header.Set("Content-Type", "application/grpc")
	if code, _ := rpc.Answered(g.send(call).Header()); code != rpc.ResourceExhausted {
		t.Errorf("gRPC status %v, want RESOURCE_EXHAUSTED", code)
	}

	g.now = g.now.Add(40 * time.Second)
	expectResponse(t, g.chat(), 200)
}

func TestTokenLimits(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{TokensPerMinute: 1000, TokensPerDay: 1500})
	g.pod = func(w http.ResponseWriter, r *http.Request) {
		meter.FromContext(r.Context()).Tokens = usage.Tokens{Input: 900, Cached: 500, Output: 100}
		w.WriteHeader(http.StatusOK)
	}
	expectResponse(t, g.chat(), 200, "X-Ratelimit-Limit-Tokens", "1000")
	expectResponse(t, g.chat(), 429, "Rhumb-Reason", "limit-tokens", "Retry-After", "60", "X-Ratelimit-Remaining-Tokens", "0", "X-Should-Retry", "")
	g.now = g.now.Add(time.Minute)
	expectResponse(t, g.chat(), 200, "X-Ratelimit-Limit-Tokens", "1500")
	expectResponse(t, g.chat(), 429, "Rhumb-Reason", "limit-daily-tokens", "Retry-After", "3540", "X-Should-Retry", "false")
	g.now = g.now.Add(3540 * time.Second)
	expectResponse(t, g.chat(), 200)
}

// TestNewGatewayWaitsForDailyCounts sends a request to a new gateway. In one case a peer hands over the
// key's used-up budget a second later; in the other no peer has any counts.
func TestNewGatewayWaitsForDailyCounts(t *testing.T) {
	limits := quota.Limits{TokensPerDay: 100}
	keys, tokens := ring(t, keyring.Key{ID: "team", Limits: limits})
	for status, wait := range map[int]time.Duration{429: time.Second, 200: 5 * time.Second} {
		virtualtime.Test(t, func(t *testing.T) {
			start := time.Now()
			o := gateway.DefaultOptions(&recordingForwarder{})
			o.Policy.Keys, o.Ledger, o.LedgerWait = keys, quota.New("new", 1, start), 5*time.Second
			if status == 429 {
				peer := quota.New("peer", 1, start)
				grant, _ := peer.Admit(start, "team", limits, quota.Size{Choices: 1})
				grant.Use(start, 100)
				time.AfterFunc(wait, func() {
					ask, _ := o.Ledger.Receive(time.Now(), "peer", &peer.Report(time.Now())[0])
					page, _ := peer.Receive(time.Now(), "new", ask)
					_, _ = o.Ledger.Receive(time.Now(), "peer", page)
				})
			}
			w := httptest.NewRecorder()
			gateway.New(o).ServeHTTP(w, chatRequest(tokens[0]))
			if w.Code != status || time.Since(start) != wait {
				t.Errorf("status %d after %v, want %d after %v", w.Code, time.Since(start), status, wait)
			}
		})
	}
}

func TestAbortedRequestFreesItsStream(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{ConcurrentStreams: 1})
	healthy := g.pod
	g.pod = func(http.ResponseWriter, *http.Request) {
		g.pod = healthy
		expectResponse(t, g.chat(), 429, "Retry-After", "1", "Rhumb-Reason", "limit-streams")
		panic(http.ErrAbortHandler)
	}
	func() {
		defer func() { _ = recover() }()
		g.chat()
	}()
	expectResponse(t, g.chat(), 200)
}

// BenchmarkKeys sends requests through gateways with 10 and with 100,000 keys, all of which have every
// limit, and through one whose 10 keys have none. The gateways take turns, and the results are medians over
// the turns, so that other load on the machine affects them equally. No pod or network is involved.
func BenchmarkKeys(b *testing.B) {
	const turn = 10 // requests; so few that most turns are not interrupted
	limits := quota.Limits{RequestsPerMinute: 1e9, ConcurrentStreams: 1e9, TokensPerMinute: 1e12, TokensPerDay: 1e12}
	setUp := func(n int, limits quota.Limits) (takeTurn func() float64) {
		keys := make([]keyring.Key, n)
		for i := range keys {
			keys[i] = keyring.Key{ID: fmt.Sprint("k", i), Limits: limits}
		}
		r, tokens := ring(b, keys...)
		o := gateway.DefaultOptions(limitedPod(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
		o.Policy.Keys = r
		g, next := gateway.New(o), 0
		takeTurn = func() float64 {
			var requests [turn]*http.Request
			for i := range requests {
				next = (next + 7919) % n // a prime, so that all keys are used out of order
				requests[i] = chatRequest(tokens[next])
			}
			start := time.Now()
			for _, r := range requests {
				w := httptest.NewRecorder()
				if g.ServeHTTP(w, r); w.Code != http.StatusOK {
					b.Fatal(w.Body)
				}
			}
			return float64(time.Since(start)) / turn
		}
		for range n / turn {
			takeTurn()
		}
		return takeTurn
	}
	gateways := []func() float64{setUp(10, quota.Limits{}), setUp(10, limits), setUp(100_000, limits)}
	var times [3][]float64
	for b.Loop() {
		for i, takeTurn := range gateways {
			times[i] = append(times[i], takeTurn())
		}
	}
	for i, unit := range []string{"ns/unlimited", "ns/10keys", "ns/100000keys"} {
		slices.Sort(times[i])
		b.ReportMetric(times[i][len(times[i])/2], unit)
	}
}
