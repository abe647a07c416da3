package proxy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// behindGateway returns a rig whose requests pass through a real gateway.
func behindGateway(t *testing.T, pods ...string) *rig {
	g := newRig(t, nil, pods...)
	o := gateway.DefaultOptions(gatewaytest.Through(g.proxy))
	o.Models = func() []core.ModelName { return []core.ModelName{"other", llama} }
	o.Forward = gatewaytest.WithModels(o.Forward, o.Region, o.Models()...)
	server := httptest.NewServer(gateway.New(o))
	t.Cleanup(server.Close)
	g.url = server.URL
	return g
}

// statefulPods starts pods a, b and c. They respond with an ID that starts with their name,
// and count the requests for state that they do not hold.
func statefulPods(t *testing.T) (pods []string, misses *atomic.Int32) {
	misses = new(atomic.Int32)
	var serial atomic.Int32
	for _, name := range []string{"a", "b", "c"} {
		var sequences sync.Map
		pods = append(pods, startPod(t, func(w http.ResponseWriter, r *http.Request) {
			var q struct {
				Previous   string `json:"previous_response_id"`
				Parameters struct {
					ID    int  `json:"sequence_id"`
					Start bool `json:"sequence_start"`
				}
			}
			_ = json.NewDecoder(r.Body).Decode(&q)
			if r.Method == http.MethodGet {
				q.Previous = strings.TrimPrefix(r.URL.Path, "/v1/responses/")
			}
			if q.Parameters.Start {
				sequences.Store(q.Parameters.ID, true)
			}
			switch _, held := sequences.Load(q.Parameters.ID); {
			case q.Parameters.ID != 0 && !held:
				misses.Add(1)
				http.Error(w, "must specify the START flag on the first request of the sequence", http.StatusBadRequest)
			case q.Previous != "" && q.Previous[:1] != name:
				misses.Add(1)
				http.Error(w, "no such response", http.StatusNotFound)
			default:
				fmt.Fprintf(w, `{"id": "%s%d"}`, name, serial.Add(1))
			}
		}))
	}
	return pods, misses
}

func (g *rig) servedID(method, path, body string) string {
	g.tb.Helper()
	_, text, err := g.do(newRequest(g.tb, method, g.url+path, strings.NewReader(body)))
	var got struct{ ID string }
	if err != nil || json.Unmarshal([]byte(text), &got) != nil || got.ID == "" {
		g.tb.Fatalf("%s %s: %q, %v", path, body, text, err)
	}
	return got.ID
}

func TestSequenceStaysOnItsPod(t *testing.T) {
	pods, misses := statefulPods(t)
	first, second, beforeScaleUp := behindGateway(t, pods...), behindGateway(t, pods...), behindGateway(t, pods[0])
	step := func(g *rig, id int, start bool) string {
		return g.servedID("POST", "/v2/models/llama/infer", fmt.Sprintf(`{"parameters":{"sequence_id":%d,"sequence_start":%v}}`, id, start))[:1]
	}
	used := map[string]bool{}
	for id := 1; id <= 20; id++ {
		used[step(first, id, true)] = true
		step(second, id, false)
		step(first, id, false)
	}
	if len(used) != 3 || misses.Load() != 0 {
		t.Errorf("pods used: %v, misses: %d; want all three and none", used, misses.Load())
	}
	for id := 21; id <= 30; id++ {
		step(beforeScaleUp, id, true)
		step(second, id, false)
		before := misses.Load()
		if step(second, id, false); misses.Load() != before {
			t.Errorf("sequence %d was searched for twice", id)
		}
	}
	second.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
	for id, want := range map[int]int{30: http.StatusServiceUnavailable, 99: http.StatusBadRequest} {
		res, text, err := second.post("/v2/models/llama/infer", fmt.Sprintf(`{"parameters":{"sequence_id":%d}}`, id))
		if err != nil || res.StatusCode != want {
			t.Errorf("sequence %d: %v %q %v, want %d", id, res, text, err, want)
		}
	}
}

func TestStoredResponseIsFound(t *testing.T) {
	pods, misses := statefulPods(t)
	first, second := behindGateway(t, pods...), behindGateway(t, pods...)
	next := func(g *rig, previous string) string {
		return g.servedID("POST", "/v1/responses", fmt.Sprintf(`{"model":"llama","previous_response_id":%q}`, previous))
	}
	var ids []string
	for range 6 {
		ids = append(ids, next(first, next(first, "")))
	}
	if misses.Load() != 0 {
		t.Errorf("the agent that saw the responses missed %d times", misses.Load())
	}
	for _, id := range ids {
		first.servedID("GET", "/v1/responses/"+next(second, id), "")
	}
	misses.Store(0)
	res, text, err := first.post("/v1/responses", `{"model":"llama","previous_response_id":"z"}`)
	if err != nil || res.StatusCode != http.StatusNotFound || text != "no such response\n" || misses.Load() != 3 {
		t.Errorf("unknown ID: %v %q %v after %d misses", res, text, err, misses.Load())
	}
	for _, pod := range []core.PodID{"a", "b", "c"} {
		first.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
	}
	res, text, err = first.do(newRequest(t, "GET", first.url+"/v1/responses/"+ids[0], nil))
	if err != nil || res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("with the owner down: %v %q %v, want 503", res, text, err)
	}
}

func TestStopReachesTheRunningRequest(t *testing.T) {
	running, stopped := make(chan string), make(chan struct{})
	pod := func(name string) string {
		return startPod(t, func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), "stop") {
				running <- name
				<-stopped
			}
			fmt.Fprintf(w, `{"id":%q}`, name)
		})
	}
	g := behindGateway(t, pod("a"), pod("b"))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stopped)
	wg.Go(func() { _, _, _ = g.post("/v2/models/llama/generate", `{"id":"42"}`) })
	want := <-running
	if got := g.servedID("POST", "/v2/models/llama/generate", `{"id":"42","stop":true}`); got != want {
		t.Errorf("the stop went to pod %s, the request runs on %s", got, want)
	}
}
