package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

const (
	baseOnly    = `{"id":"org/base:8b","owned_by":"llamacpp"}`
	withAdapter = baseOnly + `,{"id":"sql","parent":"org/base:8b"}`
)

// onePort returns an unstarted OpenAI server whose completions echo its name and the request's key.
func onePort(t *testing.T, name, models string) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch key := r.Header.Get("Authorization"); {
		case r.TLS != nil && key == "":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/v1/models":
			_, _ = fmt.Fprintf(w, `{"data":[%s]}`, models)
		case r.URL.Path == "/props":
			_, _ = io.WriteString(w, `{"total_slots":3}`)
		case r.Method == http.MethodPost:
			_, _ = fmt.Fprintf(w, "%s(%s)", name, key)
		default:
			http.NotFound(w, r)
		}
	}))
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	t.Cleanup(s.Close)
	return s
}

// startWithEngines starts an agent that discovers the servers' models, and waits until it knows their slots.
func startWithEngines(t *testing.T, o *Options, servers ...*httptest.Server) *site {
	t.Helper()
	s := startOnServers(t, o, servers...)
	rhumbtest.Eventually(t, testTimeout, func() bool {
		m := s.pool.Models(time.Now(), nil)
		return len(m) == 1 && m[0].Slots == core.Slots(3*len(servers))
	}, "the pods report their slots")
	return s
}

func startOnServers(t *testing.T, o *Options, servers ...*httptest.Server) *site {
	t.Helper()
	o.Sources, o.Linger = nil, 0
	for _, server := range servers {
		if server.URL == "" {
			server.Start()
		}
		pod, err := discovery.ParseURL(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		o.Sources = append(o.Sources, discovery.NewPod(pod))
	}
	a, err := New(*o)
	if err != nil {
		t.Fatal(err)
	}
	s := &site{Agent: a, t: t, scheme: "http", ended: make(chan error, 1), client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: o.Dial}}}
	go func() { s.ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := s.end(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func (s *site) wantCompletion(path, model, want string) {
	s.t.Helper()
	if _, got, err := s.do(http.MethodPost, s.url(path), `{"model":"`+model+`","prompt":"hi"}`); err != nil || !strings.Contains(got, want) {
		s.t.Errorf("%s for %s: got %q, %v; want %q", path, model, got, err, want)
	}
}

func standaloneOptions() Options {
	o := DefaultOptions()
	o.Standalone, o.Region, o.Listen, o.Admin.Listen = true, "local", []string{"127.0.0.1:0"}, "127.0.0.1:0"
	return o
}

func TestUpstreamTLSAndCredential(t *testing.T) {
	t.Parallel()
	pod := onePort(t, "pod", baseOnly)
	pod.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	pod.StartTLS()
	o := standaloneOptions()
	o.Upstream = Upstream{Credential: "one", TLS: pod.Client().Transport.(*http.Transport).TLSClientConfig.Clone()}
	o.Upstream.TLS.ServerName, o.Upstream.TLS.Certificates = "example.com", pod.TLS.Certificates
	s := startWithEngines(t, &o, pod)
	s.wantCompletion("/v1/completions", "org/base:8b", "pod(Bearer one)")
	for _, path := range []string{"/api/v1/pods", "/api/v1/engines"} {
		if _, body := s.get(s.adminURL(path)); !strings.Contains(body, `"llama.cpp"`) {
			t.Errorf("%s: %s", path, body)
		}
	}

	o.Upstream.Credential, o.ExtraPaths = "two", []string{"/v1/score"}
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	s.wantCompletion("/v1/score", "org/base:8b", "pod(Bearer two)")

	o.Upstream.TLS = o.Upstream.TLS.Clone()
	o.Upstream.TLS.ServerName = "other.test"
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return !s.ready() }, "a certificate for another name is rejected")
}

func TestAdapters(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 0
	o, _ := m.options("eu-west")
	eu := startWithEngines(t, &o, onePort(t, "plain", baseOnly), onePort(t, "tuned", withAdapter))
	for range 4 {
		eu.wantCompletion("/v1/completions", "sql", "tuned()")
	}
	if _, list := eu.get(eu.url("/v1/models")); !strings.Contains(list, `"sql"`) {
		t.Errorf("the adapter is not listed: %s", list)
	}
	m.waitForRegion("eu-west", "the adapter follows its base, which counts its requests", func(r *core.Region) bool {
		sql := m.director.Followers().Entry(r.ID, r.Models, "sql")
		return len(r.Models) == 1 && r.Models[0].Arrivals == 4 && sql != nil && sql.Follows == "org/base:8b"
	})
	if state, passes := eu.checkHealth("sql", ""); state != "serving" || !passes {
		t.Errorf("the adapter's health is %q", state)
	}

	// No pod of this region has the adapter, and its credential must stay here.
	o, _ = m.options("us-east")
	o.Upstream.Credential, o.Models = "secret", []Model{{Name: "sql", Base: "org/base:8b"}}
	us := startWithEngines(t, &o, onePort(t, "us", baseOnly))
	row := spillRowFrom("us-east", "sql", eu.target(3))
	row.Table = 1
	m.sends(us, row)
	us.wantCompletion("/v1/completions", "sql", "tuned()")
}

func TestReloadModels(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	s := startWithEngines(t, &o, onePort(t, "old", baseOnly))
	pod := onePort(t, "new", `{"id":"a"},{"id":"b"}`)
	pod.Start()
	last := "org/base:8b"
	for _, name := range []core.ModelName{"a", "b", "a"} {
		source, err := discovery.NewStatic([]core.Pod{{ID: "new", OpenAI: netip.MustParseAddrPort(pod.Listener.Addr().String()), Models: []core.PodModel{{Name: name}}}})
		if err != nil {
			t.Fatal(err)
		}
		o.Models, o.Sources, o.SourcesKey = []Model{{Name: name}}, []discovery.Source{source}, string(name)
		o.Admit.Waits = map[core.ModelName]time.Duration{name: time.Minute}
		if err := s.Reload(o); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, testTimeout, func() bool {
			return s.pool.HasPodInRotation(name) && slices.Equal(s.models(), []core.ModelName{name})
		}, "only the new model is served")
		s.wantCompletion("/v1/completions", string(name), "new()")
		s.wantCompletion("/v1/completions", last, "model_not_found")
		last = string(name)
	}
}

func TestCanaryTimeoutOnABusyPod(t *testing.T) {
	c := canary{
		generate: func(context.Context, core.Pod, core.ModelName, string) (core.ObservationKind, error) {
			return core.SawTimeout, context.DeadlineExceeded
		},
		requestsOn: func(id core.PodID) int { return map[core.PodID]int{"busy": 1}[id] },
	}
	for id, want := range map[core.PodID]core.ObservationKind{"busy": 0, "idle": core.SawTimeout} {
		if got := c.Probe(t.Context(), core.Pod{ID: id}, "m").Kind; got != want {
			t.Errorf("%s pod: saw %v, want %v", id, got, want)
		}
	}
}

// TestSynonyms checks which name the engine receives, and that a key reaches only the models that it lists.
func TestSynonyms(t *testing.T) {
	t.Parallel()
	const (
		ollama = `{"id":"m:latest","object":"model","created":1798301883,"owned_by":"library"}`
		sglang = `{"id":"m","owned_by":"sglang"},{"id":"sql","owned_by":"sglang","parent":"m"}`
	)
	// Each row is the name that a key lists, the name that it sends, and the name that runs, if any.
	for models, rows := range map[string][][3]core.ModelName{
		ollama: {{"m", "m", "m:latest"}, {"m", "m:latest", "m:latest"}, {"m:latest", "m", "m:latest"}, {"m:8b", "m", ""}},
		sglang: {
			{"sql", "sql", "m:sql"}, {"sql", "m:sql", "m:sql"}, {"m:sql", "sql", "m:sql"}, {"m", "m", "m"},
			{"m", "m:sql", ""}, {"m", "sql", ""}, {"sql", "m", ""}, {"m:sql", "m", ""},
		},
	} {
		pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch body, _ := io.ReadAll(r.Body); r.URL.Path {
			case "/v1/completions":
				_, _ = w.Write(body)
			case "/v1/models":
				_, _ = fmt.Fprintf(w, `{"data":[%s]}`, models)
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(pod.Close)
		pepper := make([]byte, keyring.HashSize)
		var keys []keyring.Key
		for i, row := range rows {
			keys = append(keys, keyring.Key{ID: fmt.Sprint("k", i), Hash: keyring.Hash(pepper, "secret"), Models: row[:1]})
		}
		o := standaloneOptions()
		var err error
		if o.Keys, err = keyring.New(pepper, keys); err != nil {
			t.Fatal(err)
		}
		s := startOnServers(t, &o, pod)
		rhumbtest.Eventually(t, testTimeout, s.ready, "the pod is ready")
		for _, reload := range []bool{false, true} {
			if reload {
				if err := s.Reload(o); err != nil {
					t.Fatal(err)
				}
			}
			for i, row := range rows {
				res, got, err := s.do(http.MethodPost, s.url("/v1/completions"), `{"model":"`+string(row[1])+`","prompt":"hi"}`, "Authorization", "Bearer "+tokenOf(keys[i].ID))
				if err != nil {
					t.Fatal(err)
				}
				if ran := strings.Contains(got, `"model":"`+string(row[2])+`"`); row[2] == "" && res.StatusCode != http.StatusForbidden || row[2] != "" && !ran {
					t.Errorf("a key for %s sent %s: got %d %s, want %q to run", row[0], row[1], res.StatusCode, got, row[2])
				}
			}
		}
	}
}

// Adapters whose only pod is down must not look like their base model, which another pod serves.
func TestAdaptersWithoutPodsStayListed(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 0
	o, _ := m.options("eu-west")
	tuned := onePort(t, "tuned", withAdapter+`,{"id":"tax","parent":"org/base:8b"}`)
	startWithEngines(t, &o, onePort(t, "plain", baseOnly), tuned)
	podsOf := func(r *core.Region, name core.ModelName) int {
		if entry := m.director.Followers().Entry(r.ID, r.Models, name); entry != nil {
			return entry.Pods.Taking()
		}
		return -1
	}
	m.waitForRegion("eu-west", "the adapters have pods", func(r *core.Region) bool { return podsOf(r, "tax") > 0 })
	tuned.Close()
	m.waitForRegion("eu-west", "only the base model has a pod", func(r *core.Region) bool {
		return podsOf(r, "org/base:8b") == 1 && podsOf(r, "sql") == 0 && podsOf(r, "tax") == 0
	})
}
