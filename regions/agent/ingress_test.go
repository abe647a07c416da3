package agent

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestBackendsShareAnAddress(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		handler := func(w http.ResponseWriter, r *http.Request) {
			name, path := strings.TrimSuffix(r.Host, ".test:8000"), r.URL.Path
			if name == "shared" {
				name, path = path[1:2], path[2:]
			}
			if user, password, _ := r.BasicAuth(); user != name || password != "p@ss/word" {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			serveModel(w, path, name)
		}
		var pods []core.Pod
		for _, url := range []string{
			"chat:p%40ss%2Fword@chat.test:8000", "code:p%40ss%2Fword@code.test:8000",
			"a:p%40ss%2Fword@shared.test:8000/a/v1", "b:p%40ss%2Fword@shared.test:8000/b",
			"c:outdated@shared.test:8000/c", "192.0.2.1:8000",
		} {
			pods = append(pods, behindIngress(t, "http://"+url))
		}
		o := standaloneOptions()
		o.Upstream.Credential = "key" // a URL's own comes first
		g := startIngress(t, o, 0, handler, pods...)
		for _, name := range []string{"chat", "code", "a", "b", "chat"} {
			g.wantModel(name)
		}
		g.wantLeftOut(map[string]string{"shared.test:8000/c": "/c/v1/models: server returned 401", "192.0.2.1:8000": "same server as chat.test:8000"})

		metrics, _ := g.opts.Registry.Gather()
		shown := fmt.Sprint(g.logged(), g.Backends(), g.adminPods(), g.adminEngines(), metrics)
		for _, hidden := range []string{"outdated", "p@ss", "p%40ss", pods[0].BasicAuth, pods[4].BasicAuth, "::ffff:"} {
			if strings.Contains(shown, hidden) {
				t.Errorf("%q is shown", hidden)
			}
		}
	})
}

func TestCredentialInAuthorization(t *testing.T) {
	for credential, want := range map[string]string{"Basic dTpw": "Basic dTpw", "key": "Bearer key"} {
		virtualtime.Test(t, func(t *testing.T) {
			o := standaloneOptions()
			o.Upstream = Upstream{Credential: credential, Header: "authorization"}
			handler := func(w http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); got != want {
					t.Errorf("%s got %q, want %q", r.URL.Path, got, want)
				}
				serveModel(w, r.URL.Path, "m")
			}
			startIngress(t, o, 0, handler, behindIngress(t, "http://gpu.test:8000")).wantModel("m")
		})
	}
}

func TestDistantBackends(t *testing.T) {
	const rtt = 300 * time.Millisecond
	pages := map[string]map[string]string{
		"unknown": {"/v1/models": `{"data":[{"id":"m"}]}`},
		"vllm":    {"/v1/models": `{"data":[{"id":"m","owned_by":"vllm"}]}`, "/health": "{}"},
		"triton": {
			"/v2/health/live": "{}", "/v2/repository/index": `[{"name":"m","version":"1","state":"READY"}]`, "/v2/models/m/ready": "{}",
			"/v2/models/m": `{"name":"m","versions":["1"]}`, "/v2/models/m/config": `{"name":"m"}`,
		},
	}
	for name, paths := range pages {
		for _, connectTime := range []time.Duration{rtt, 0} { // a tunnel accepts at once
			t.Run(fmt.Sprint(name, connectTime), func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					var hung atomic.Bool
					handler := func(w http.ResponseWriter, r *http.Request) {
						sleepUnlessDone(r.Context(), 4*rtt-connectTime) // as with TLS 1.2
						if hung.Load() {
							<-r.Context().Done()
						} else if paths[r.URL.Path] == "" {
							w.WriteHeader(http.StatusNotFound)
						}
						fmt.Fprint(w, paths[r.URL.Path])
					}
					g := startIngress(t, standaloneOptions(), connectTime, handler, behindIngress(t, "http://far.test:443"))
					<-time.After(20 * time.Second)
					if models := g.pool.Models(time.Now(), nil); len(models) != 1 || models[0].Pods.Ready != 1 || models[0].Fingerprint == (core.Fingerprint{}) {
						t.Fatalf("the models are %+v", models)
					}
					<-time.After(20 * time.Second)
					if changes := strings.Count(g.logged(), "pod state changed"); changes != 1 {
						t.Errorf("the pod's state changed %d times", changes)
					}
					hung.Store(true)
					if took := timeUntil(g.Agent, verdict.Paused); took > 13*time.Second {
						t.Errorf("a hang was found after %v", took)
					}
				})
			})
		}
	}
}

func TestBackendWithoutModelList(t *testing.T) {
	embed, chat := Model{Name: "embed", Slots: 3}, Model{Name: "chat", Slots: 5}
	for name, c := range map[string]struct {
		models  []Model
		static  bool
		status  map[string]int // of GET requests
		leftOut string
	}{
		"URL":               {models: []Model{embed, chat}, status: map[string]int{"/health": 200}},
		"static pod":        {models: []Model{embed, chat, {Name: "other"}}, static: true, status: map[string]int{"/health": 200}},
		"no health path":    {models: []Model{embed, chat}, status: map[string]int{"/v1/embeddings": 405}},
		"no model":          {models: []Model{chat}, status: map[string]int{"/health": 200}, leftOut: "agent.models"},
		"ambiguous model":   {models: []Model{embed, chat, {Name: "other"}}, status: map[string]int{"/health": 200}, leftOut: "agent.models"},
		"route to nowhere":  {models: []Model{embed, chat}, static: true, leftOut: "404 Not Found"},
		"unhealthy backend": {models: []Model{embed, chat}, static: true, status: map[string]int{"/health": 503}, leftOut: "503"},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				var gone atomic.Bool
				handler := func(w http.ResponseWriter, r *http.Request) {
					switch {
					case r.Host == "chat.test:8000":
						serveModel(w, r.URL.Path, "chat")
					case r.Method == http.MethodPost:
						fmt.Fprint(w, `{"data":[{"embedding":[0.5]}]}`)
					case c.status[r.URL.Path] == 0, gone.Load():
						w.WriteHeader(http.StatusNotFound)
					default:
						w.WriteHeader(c.status[r.URL.Path])
					}
				}
				o, pod := standaloneOptions(), behindIngress(t, "http://embed.test:8000")
				if o.Models = c.models; c.static {
					pod.Models = []core.PodModel{{Name: embed.Name, Slots: embed.Slots}}
				}
				g := startIngress(t, o, 0, handler, pod, behindIngress(t, "http://chat.test:8000"))
				if c.leftOut != "" {
					g.wantLeftOut(map[string]string{"embed.test:8000": c.leftOut})
					return
				}
				<-time.After(12 * time.Second)
				g.wantLeftOut(nil)
				g.wantServed("/v1/embeddings", `{"model":"embed","input":"hi"}`, "0.5")
				if pods := g.pool.Pods(); len(pods) != 2 || pods[0].Slots != chat.Slots || pods[1].Slots != embed.Slots {
					t.Errorf("the pods are %+v, want one for each model with its slots", pods)
				}
				gone.Store(true)
				<-time.After(6 * time.Second)
				g.wantLeftOut(map[string]string{"embed.test:8000": "404 Not Found"})
			})
		})
	}
}

func TestTritonServesWhileItsDescriptionsAreSlow(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		slow := map[string]string{
			"/v2/repository/index": `[{"name":"m","state":"READY"}]`, "/v2/models/m": `{"name":"m","versions":["1"]}`,
			"/v2/models/m/config": `{"name":"m"}`, "/v2/models/stats": `{"model_stats":[]}`,
		}
		g := startIngress(t, standaloneOptions(), 0, func(w http.ResponseWriter, r *http.Request) {
			switch path := r.URL.Path; {
			case slow[path] != "":
				sleepUnlessDone(r.Context(), 8*time.Second)
				fmt.Fprint(w, slow[path])
			case path == "/v2/health/live", path == "/v2/models/m/ready":
			case path == "/v2/models/m/infer":
				fmt.Fprint(w, `{"outputs":[]}`)
			default:
				w.WriteHeader(http.StatusNotFound)
			}
		}, behindIngress(t, "http://triton.test:8000"))
		<-time.After(30 * time.Second)
		for range 100 {
			g.wantServed("/v2/models/m/infer", `{"inputs":[]}`, "outputs")
			<-time.After(2 * time.Second)
		}
		if changes := strings.Count(g.logged(), "pod state changed"); changes != 1 {
			t.Errorf("the pod's state changed %d times", changes)
		}
	})
}
