package agent

import (
	"bufio"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

const (
	hostedChunk = `data: {"choices":[{"index":0,"text":"hosted","finish_reason":null}]}` + "\n\n"
	hostedEnd   = `data: {"choices":[{"index":0,"text":"","finish_reason":"stop"}]}` + "\n\n" +
		`data: {"choices":[],"usage":{"prompt_tokens":600,"completion_tokens":400}}` + "\n\ndata: [DONE]\n\n"
)

// hostedSite is a region with one slot, and a provider that the key "paid" lists.
type hostedSite struct {
	*site
	model string       // that clients ask for
	calls atomic.Int64 // requests to the provider
}

func startHosted(t *testing.T, provider http.HandlerFunc) *hostedSite {
	t.Helper()
	s := &hostedSite{model: "chat"}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.calls.Add(1)
		w.Header().Set("Content-Type", "text/event-stream")
		provider(w, r)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())

	s.start(newMembers(t), server.URL, roots)
	return s
}

func (s *hostedSite) start(m *members, providerURL string, roots *x509.CertPool) {
	t := m.t
	t.Helper()
	m.count, m.slots = 1, 1
	o, pods := m.options("eu-west", "llama")
	o.resumes(t)
	o.Standalone, o.FixedSlots, o.Linger = true, true, 0
	o.Admit.OverflowAbove, o.Admit.OverflowBelow = 0, 0
	o.Routes = []names.Route{alias("chat", "llama", "")}
	o.Providers = []provider.Config{{
		Name: "acme", URL: providerURL + "/openai/v1?api-version=1", Credential: "operator", Roots: roots,
		Models: map[core.ModelName]string{"llama": "acme/llama", "hosted-only": "acme/other"}, TokensPerDay: 1000,
		Drop: []string{"top_k"}, SameModels: []core.ModelName{"hosted-only"},
	}}
	pepper := make([]byte, keyring.HashSize)
	hash := keyring.Hash(pepper, "secret")
	var err error
	if o.Keys, err = keyring.New(pepper, []keyring.Key{{ID: "paid", Hash: hash, Providers: []string{"acme"}}, {ID: "free", Hash: hash}}); err != nil {
		t.Fatal(err)
	}
	s.site = m.start(o, pods)
}

// begin requests a stream, and returns when its headers have arrived.
func (s *hostedSite) begin(key string, tokens int, maxWait string) *http.Response {
	body := fmt.Sprintf(`{"model":%q,"prompt":"hi","stream":true,"max_tokens":%d}`, s.model, tokens)
	req, _ := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.url("/v1/completions?private=1"), strings.NewReader(body))
	req.Header = http.Header{"Authorization": {"Bearer " + tokenOf(key)}, "Cookie": {"private"}, "Rhumb-Max-Wait": {maxWait}}
	res, err := s.client.Do(req)
	if err != nil {
		s.t.Error(err)
		return &http.Response{Body: http.NoBody}
	}
	return res
}

// ask returns the status of a short request and who served it, and its body.
func (s *hostedSite) ask(key, maxWait string) (result, body string) {
	res := s.begin(key, 2, maxWait)
	defer func() { _ = res.Body.Close() }()
	text, _ := io.ReadAll(res.Body)
	return fmt.Sprint(res.StatusCode, " ", res.Header.Get("Rhumb-Provider"), res.Header.Get("Rhumb-Region")), string(text)
}

// occupy takes the region's slot for 30 s, or until shortly after the result is called.
func (s *hostedSite) occupy() (release func()) {
	s.slow(true)
	res := s.begin("free", 150, "20s")
	s.t.Cleanup(func() { _ = res.Body.Close() })
	return func() { s.slow(false) }
}

func TestProviderServesWhatPodsCannot(t *testing.T) {
	t.Parallel()
	proceed := make(chan struct{})
	s := startHosted(t, func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Model string }
		_ = json.NewDecoder(r.Body).Decode(&body)
		got := fmt.Sprintln(r.RequestURI, body.Model, r.Header.Get("Authorization"), slices.Sorted(maps.Keys(r.Header)))
		if want := "/openai/v1/completions?api-version=1 acme/llama Bearer operator [Accept-Encoding Authorization Content-Length Content-Type User-Agent]\n"; got != want {
			t.Errorf("the provider got %s", got)
		}
		w.Header().Set("X-Ratelimit-Remaining-Tokens", "5")
		_, _ = io.WriteString(w, hostedChunk)
		w.(http.Flusher).Flush()
		select {
		case <-proceed:
		case <-r.Context().Done():
		}
		_, _ = io.WriteString(w, hostedEnd)
	})
	if got, _ := s.ask("paid", "20s"); got != "200 eu-west" {
		t.Errorf("with a free slot: %s", got)
	}
	s.occupy()
	if got, _ := s.ask("free", "50ms"); got != "429 eu-west" {
		t.Errorf("a key that lists no provider: %s", got)
	}
	res := s.begin("paid", 2, "20s")
	defer func() { _ = res.Body.Close() }()
	s.waitForDemand(2)
	close(proceed)
	text, _ := io.ReadAll(res.Body)
	if h := res.Header; h.Get("Rhumb-Provider") != "acme" || h.Get("Rhumb-Model") != "llama" || h.Get("X-Ratelimit-Remaining-Tokens") != "" {
		t.Errorf("headers %v", h)
	}
	if !strings.HasPrefix(string(text), hostedChunk) || !strings.HasSuffix(string(text), "[DONE]\n\n") || strings.Contains(string(text), "usage") {
		t.Errorf("body %q", text)
	}
	s.waitForDemand(1)
	if got, _ := s.ask("paid", "50ms"); got != "429 eu-west" || s.calls.Load() != 1 {
		t.Errorf("beyond the daily cap: %s, after %d requests to the provider", got, s.calls.Load())
	}
	if n := s.proxy.Failures()["llama"]; n > 2 {
		t.Errorf("%d requests count as failed, but only two were refused", n)
	}
}

func TestRequestReturnsToTheQueueIfTheProviderFails(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusTooManyRequests, http.StatusBadRequest, http.StatusUnauthorized} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			t.Parallel()
			s := startHosted(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Retry-After", "600")
				http.Error(w, "the key operator is wrong", status)
			})
			release, result := s.occupy(), make(chan string, 1)
			go func() {
				got, _ := s.ask("paid", "20s")
				result <- got
			}()
			rhumbtest.Eventually(t, testTimeout, func() bool { return s.calls.Load() > 0 && s.local.Queue.WaitingFor("llama") == 1 }, "the request queues again")
			before := s.calls.Load()
			if got, text := s.ask("paid", "50ms"); got != "429 eu-west" || strings.Contains(text, "operator") {
				t.Errorf("another request got %s: %s", got, text)
			}
			if paused := s.calls.Load() == before; paused == (status == http.StatusBadRequest) {
				t.Errorf("paused: %t", paused)
			}
			if release(); <-result != "200 eu-west" {
				t.Error("the pod did not serve the request")
			}
		})
	}
}

func TestSilentProviderKeepsItsStreamAndGetsNoOthers(t *testing.T) {
	const providerDelay = 50 * time.Second
	for _, c := range []struct {
		name, next string
		isAlive    bool
	}{
		{name: "the provider is silent", next: "200 eu-west"},
		{name: "the provider serves others", isAlive: true, next: "200 acme"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				s := &hostedSite{model: "chat"}
				s.start(m, "http://"+m.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					if s.calls.Add(1) == 1 {
						select {
						case <-time.After(providerDelay):
						case <-r.Context().Done():
						}
					}
					w.Header().Set("Content-Type", "text/event-stream")
					_, _ = io.WriteString(w, hostedChunk+strings.ReplaceAll(hostedEnd, "00", "")) // far below the daily cap
				})).String(), nil)
				release, began, result := s.occupy(), time.Now(), make(chan string, 1)
				go func() {
					got, _ := s.ask("paid", "20s")
					result <- got
				}()
				if <-time.After(25 * time.Second); c.isAlive {
					s.ask("paid", "20s")
				}
				release()
				<-time.After(10 * time.Second)
				time.AfterFunc(5*time.Second, s.occupy())
				if got, _ := s.ask("paid", "20s"); got != c.next {
					t.Errorf("a later request got %s, want %s", got, c.next)
				}
				if got := <-result; got != "200 acme" || time.Since(began) < providerDelay {
					t.Errorf("got %s after %s, want the provider's response", got, time.Since(began))
				}
			})
		})
	}
}

func TestModelOfAFailingProviderIsNotUnknown(t *testing.T) {
	t.Parallel()
	s := startHosted(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusUnauthorized)
	})
	s.model = "hosted-only"
	for _, when := range []string{"failing", "paused"} {
		if got, text := s.ask("paid", "20s"); !strings.HasPrefix(got, "503") || !strings.Contains(text, "no_provider") {
			t.Errorf("%s: got %s: %s", when, got, text)
		}
	}
	if got, _ := s.ask("free", "20s"); !strings.HasPrefix(got, "404") {
		t.Errorf("a key that lists no provider got %s", got)
	}
}

func TestStreamsAreNotResumedAcrossTheProviderBoundary(t *testing.T) {
	t.Parallel()
	s := startHosted(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, hostedChunk)
		w.(http.Flusher).Flush()
	})
	limits := s.opts.Limits
	limits.ResumeWait = 1
	s.proxy.SetLimits(limits)
	res := s.begin("paid", 100_000, "200ms")
	defer func() { _ = res.Body.Close() }()
	events := bufio.NewReader(res.Body)
	_, _ = events.ReadString('\n')
	s.pods[0].Crash()
	if text, _ := io.ReadAll(events); !strings.Contains(string(text), "stream_interrupted") || s.calls.Load() != 0 {
		t.Errorf("after the pod's loss, the provider got %d requests, and the client %q", s.calls.Load(), text)
	}
	if got, text := s.ask("paid", "20s"); got != "200 acme" || !strings.HasPrefix(text, hostedChunk) || !strings.Contains(text, "stream_interrupted") || s.calls.Load() != 1 {
		t.Errorf("a stream that the provider cuts short: %s: %q", got, text)
	}
}

func TestProviderThatRejectsStreamOptions(t *testing.T) {
	t.Parallel()
	s := startHosted(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "stream_options") {
			w.WriteHeader(http.StatusUnprocessableEntity)
			return
		}
		_, _ = io.WriteString(w, hostedChunk+"data: [DONE]\n\n")
	})
	s.occupy()
	for _, calls := range []int64{2, 3} {
		if got, _ := s.ask("paid", "20s"); got != "200 acme" || s.calls.Load() != calls {
			t.Errorf("%s after %d requests to the provider, want %d", got, s.calls.Load(), calls)
		}
	}
}

func TestAgentClosesItsConnectionsToProviders(t *testing.T) {
	t.Parallel()
	var open atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	server.Start()
	t.Cleanup(server.Close)
	s := &hostedSite{}
	s.start(newMembers(t), server.URL, nil)
	probe := backends.Probe{Backend: backends.Backend{Provider: "acme", Model: "llama"}, Path: backends.ChatPath}
	if _, reply := s.providers.Probe(t.Context(), probe); reply.Error != "" {
		t.Fatal(reply.Error)
	}
	s.stop()
	const beforeIdleTimeout = 20 * time.Second
	rhumbtest.Eventually(t, beforeIdleTimeout, func() bool { return open.Load() == 0 }, "the connection is closed")
}
