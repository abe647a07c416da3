package inventory

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// slowPod is a pod on which one path is slow. Its rounds and inspections run side by side, as in an agent.
type slowPod struct {
	*fixture
	path  string
	takes time.Duration

	mu           sync.Mutex
	pages        network
	calls        int
	observations []core.ObservationKind // of the model m, without the inconclusive
}

// slowConn delays the response to the slow path.
type slowConn struct {
	net.Conn
	pod     *slowPod
	ready   time.Time
	aborted chan struct{}
	abort   func()
}

func (c *slowConn) Write(request []byte) (int, error) {
	if fields := strings.Fields(string(request)); len(fields) > 1 && fields[1] == c.pod.path {
		c.pod.mu.Lock()
		c.pod.calls++
		c.pod.mu.Unlock()
		c.ready = time.Now().Add(c.pod.takes)
	}
	return c.Conn.Write(request)
}

func (c *slowConn) Read(p []byte) (int, error) {
	select {
	case <-time.After(time.Until(c.ready)):
	case <-c.aborted:
	}
	return c.Conn.Read(p)
}

func (c *slowConn) SetDeadline(at time.Time) error {
	defer func() {
		if !at.IsZero() && at.Before(time.Now()) {
			c.abort()
		}
	}()
	return c.Conn.SetDeadline(at)
}

func (p *slowPod) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	conn, err := p.pages.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c := &slowConn{Conn: conn, pod: p, aborted: make(chan struct{})}
	c.abort = sync.OnceFunc(func() { close(c.aborted) })
	return c, nil
}

// run probes the pod until the test ends.
func (p *slowPod) run(t *testing.T, pod core.Pod) {
	p.fixture = inspected(t, network{}, pod)
	p.Inventory.dial = p.dial
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	ended := make(chan struct{}, 1)
	all.Go(func() {
		for range ended {
			p.Inspect(t.Context(), "p")
		}
	})
	all.Go(func() {
		defer close(ended)
		for t.Context().Err() == nil {
			p.Check(t.Context(), *p.pod(), func(name core.ModelName, observed core.ObservationKind) {
				p.mu.Lock()
				defer p.mu.Unlock()
				if name == "m" && observed != 0 {
					p.observations = append(p.observations, observed)
				}
			})
			select {
			case ended <- struct{}{}:
			default:
			}
			<-time.After(500 * time.Millisecond)
		}
	})
}

// watch lets time pass, and returns how often each result was seen and the slow path was requested.
func (p *slowPod) watch(d time.Duration) (observations map[core.ObservationKind]int, calls int) {
	p.mu.Lock()
	p.observations, p.calls = nil, 0
	p.mu.Unlock()
	<-time.After(d)
	p.mu.Lock()
	defer p.mu.Unlock()
	observations = map[core.ObservationKind]int{}
	for _, observed := range p.observations {
		observations[observed]++
	}
	return observations, p.calls
}

func (p *slowPod) serve(pages network) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pages = pages
}

func TestSlowListKeepsAPodInUse(t *testing.T) {
	const index = "/v2/repository/index"
	openAI := func(owner string) func(string) network {
		return func(model string) network {
			return network{httpPort: {engine.ModelsPath: strings.Replace(listOf(owner), `"m"`, `"`+model+`"`, 1), "/health": "200"}}
		}
	}
	triton := func(model string) network {
		return network{
			httpPort:   {livePath: "200", index: `200 [{"name":"` + model + `","state":"READY"}]`, "/v2/models/" + model + "/ready": "200"},
			openaiPort: openAI("Triton Inference Server")(model)[httpPort],
		}
	}
	catchAll := func(model string) network {
		n := openAI("organization_owner")(model)
		n[httpPort][anyPath] = "200 {}"
		return n
	}
	for name, c := range map[string]struct {
		pod   core.Pod
		path  string
		pages func(model string) network
	}{
		"Triton":                  {core.Pod{HTTP: httpPort}, index, triton},
		"Triton's frontend":       {core.Pod{HTTP: httpPort, OpenAI: openaiPort}, engine.ModelsPath, triton},
		"vLLM":                    {core.Pod{HTTP: httpPort}, engine.ModelsPath, openAI("vllm")},
		"vLLM at its OpenAI port": {core.Pod{OpenAI: httpPort}, engine.ModelsPath, openAI("vllm")},
		"an unknown server":       {core.Pod{HTTP: httpPort}, engine.ModelsPath, openAI("acme")},
		"LM Studio":               {core.Pod{HTTP: httpPort}, engine.ModelsPath, catchAll},
	} {
		for _, takes := range []time.Duration{time.Second, 2500 * time.Millisecond, 4 * time.Second, 40 * time.Second} {
			t.Run(fmt.Sprint(name, " ", takes), func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					p := &slowPod{path: c.path, takes: takes, pages: c.pages("m")}
					p.run(t, c.pod)
					if observations, _ := p.watch(takes + 15*time.Second); observations[core.SawReady] == 0 || observations[core.SawTimeout] > 1 {
						t.Fatalf("at first, saw %v", observations)
					}
					const span = 4 * time.Minute
					observations, calls := p.watch(span)
					if len(observations) != 1 || observations[core.SawReady] < int(span/time.Second) {
						t.Errorf("saw %v", observations)
					}
					if most := 2 + int(span/min(restFactor*takes, maxRest)); calls > most {
						t.Errorf("%d slow calls, want at most %d", calls, most)
					}
					p.serve(network{httpPort: nil, openaiPort: nil})
					if observations, _ := p.watch(6 * time.Second); observations[core.SawTimeout] < 2 {
						t.Errorf("hung, saw %v", observations)
					}
					p.serve(c.pages("other"))
					p.watch(maxRest + 2*takes + 15*time.Second)
					p.wantModels(t, "with another model", "[{other 0}] map[]")
				})
			})
		}
	}
}

// Some engines serve a request for any name.
func TestRestartedPodWaitsForItsSlowList(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := &slowPod{path: engine.ModelsPath, takes: 4 * time.Second, pages: network{httpPort: {engine.ModelsPath: listOf("llamacpp"), "/health": "200"}}}
		p.run(t, core.Pod{HTTP: httpPort})
		if observations, _ := p.watch(20 * time.Second); observations[core.SawReady] == 0 {
			t.Fatalf("saw %v", observations)
		}
		p.serve(network{})
		p.watch(time.Second)
		p.serve(network{httpPort: {engine.ModelsPath: strings.Replace(listOf("llamacpp"), `"m"`, `"other"`, 1), "/health": "200"}})
		if observations, _ := p.watch(20 * time.Second); observations[core.SawReady] > 0 {
			t.Errorf("for the old model, saw %v", observations)
		}
		p.wantModels(t, "restarted", "[{other 0}] map[]")
	})
}

func TestSlowDescriptionKeepsAPodInUse(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := &slowPod{path: "/props", takes: time.Minute, pages: network{httpPort: {engine.ModelsPath: listOf("llamacpp"), "/health": "200", "/props": "200 {}"}}}
		p.run(t, core.Pod{OpenAI: httpPort})
		p.watch(15 * time.Second)
		if observations, _ := p.watch(time.Minute); len(observations) != 1 || observations[core.SawReady] == 0 {
			t.Errorf("saw %v", observations)
		}
	})
}

func TestHealthCheckThatWaitsForABatchFailsOnlyAnIdlePod(t *testing.T) {
	for requests, isOut := range map[int]bool{0: true, 2: false} {
		virtualtime.Test(t, func(t *testing.T) {
			p := &slowPod{path: "/health", pages: network{httpPort: {"/health": "200", "/embed": "422"}}}
			p.fixture = inspected(t, p.pages, core.Pod{OpenAI: httpPort})
			p.Inventory.dial, p.requests = p.dial, requests
			p.wantProbe(t, "quick", core.SawReady)
			p.takes = 10 * time.Second
			<-time.After(busyListEvery)
			p.wantProbe(t, "slow", core.SawTimeout)
			if got := p.round(t); (got == core.SawTimeout) != isOut {
				t.Errorf("with %d requests, the next round saw %v", requests, got)
			}
		})
	}
}
