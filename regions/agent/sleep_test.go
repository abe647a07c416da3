package agent

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

const (
	coldStart      = 150 * time.Second
	serverlessIdle = 10 * time.Second
)

// serverless is a vLLM server that stops when it has had no request for serverlessIdle. Any request starts it.
type serverless struct {
	whileStarting int // the status of requests; 0 holds them

	mu      sync.Mutex
	readyAt time.Time
	lastUse time.Time
}

func (s *serverless) use() (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.lastUse) > serverlessIdle && now.Sub(s.readyAt) > serverlessIdle {
		s.readyAt = now.Add(coldStart)
	}
	s.lastUse = now
	return s.readyAt.Sub(now)
}

func (s *serverless) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	switch wait := s.use(); {
	case wait > 0 && s.whileStarting != 0:
		w.WriteHeader(s.whileStarting)
	case !sleepUnlessDone(r.Context(), wait):
	case r.URL.Path == "/v1/models":
		fmt.Fprint(w, `{"data":[{"id":"m","owned_by":"vllm"}]}`)
	case r.URL.Path == "/health", r.URL.Path == "/metrics":
		fmt.Fprint(w, "vllm:num_requests_running 0\nvllm:num_requests_waiting 0\n")
	case strings.Contains(string(body), `"stream":true`):
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"id":"c","choices":[{"index":0,"text":"from m","finish_reason":"stop"}]}`+"\n\ndata: [DONE]\n\n")
	default:
		serveModel(w, r.URL.Path, "m")
	}
}

func sleepOptions() Options {
	o := standaloneOptions()
	o.Probe.LetSleep = true
	return o
}

// wantQuiet requires that the pods get no request for a while, once the given time has passed.
func (g *ingress) wantQuiet(after time.Duration) {
	g.t.Helper()
	<-time.After(after)
	before := g.requests.Load()
	<-time.After(40 * time.Second)
	if n := g.requests.Load() - before; n > 0 {
		g.t.Errorf("the idle pod got %d requests", n)
	}
}

func TestFirstClientsWakeASleepingBackend(t *testing.T) {
	for _, status := range []int{0, http.StatusBadGateway, http.StatusServiceUnavailable} {
		t.Run(cmp.Or(http.StatusText(status), "held"), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				backend := &serverless{whileStarting: status, lastUse: time.Now()}
				pod := behindIngress(t, "http://gpu.test:8000")
				g := startIngress(t, sleepOptions(), 0, backend.ServeHTTP, pod)
				g.wantModel("m")
				g.wantQuiet(3 * time.Second)

				before := g.requests.Load()
				pod.HTTP = netip.MustParseAddrPort("192.0.2.9:8000")
				g.pods <- []core.Pod{pod}
				<-time.After(time.Second)
				if _, passes := g.checkHealth("m", ""); !passes || g.requests.Load() != before {
					t.Error("a new address has woken the pod, or taken it out")
				}

				began := time.Now()
				var clients sync.WaitGroup
				for i := range 4 {
					clients.Go(func() {
						<-time.After(time.Duration(i) * 30 * time.Second)
						g.wantServed("/v1/completions", fmt.Sprintf(`{"model":"m","prompt":"hi","stream":%t}`, i%2 == 0), "from m")
					})
				}
				clients.Wait()
				if took := time.Since(began); took < coldStart || took > coldStart+6*time.Second {
					t.Errorf("the clients were served after %v", took)
				}
				g.wantQuiet(3 * time.Second)
				g.wantLeftOut(nil)
			})
		})
	}
}

func TestBrokenBackendIsLeftAsleep(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		o := sleepOptions()
		o.Probe.Interval = 5 * time.Second
		refuse := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }
		g := startIngress(t, o, 0, refuse, behindIngress(t, "http://gpu.test:8000"))
		g.wantQuiet(firstWakingFor + o.Probe.Interval)
		g.wantLeftOut(map[string]string{"gpu.test:8000": "401"})

		before := g.requests.Load()
		g.loading() // a client asks for a model
		if g.wantQuiet(wakingFor + o.Probe.Interval); g.requests.Load() == before {
			t.Error("a client did not cause a check")
		}
	})
}

// A distant pod's health check takes longer than a failed request usually waits for it.
func TestFirstClientWakesADistantBackend(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		backend := &serverless{whileStarting: http.StatusBadGateway, lastUse: time.Now().Add(time.Minute)}
		distant := func(w http.ResponseWriter, r *http.Request) {
			sleepUnlessDone(r.Context(), 1200*time.Millisecond)
			backend.ServeHTTP(w, r)
		}
		g := startIngress(t, sleepOptions(), 0, distant, behindIngress(t, "http://gpu.test:8000"))
		g.wantQuiet(time.Minute)
		g.wantServed("/v1/completions", `{"model":"m","prompt":"hi"}`, "from m")
	})
}
