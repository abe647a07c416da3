package inventory

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

const manyModels = 200

// modelState is what crowdedPod says of a model.
type modelState uint8

const (
	modelReady     modelState = iota
	modelUnloaded             // in the index too
	modelUnhealthy            // the index lists it as ready
	modelHung
)

// crowdedPod is a Triton server with the models m0, m1 and so on.
type crowdedPod struct {
	*fixture
	t *testing.T

	mu                sync.Mutex
	models            [manyModels]modelState
	forbidsIndex      bool
	closes            bool // each connection after one response
	dead, hung        bool
	dials, requests   int
	indexReadings     int
	indexReadingTakes time.Duration
	readinessTakes    time.Duration
}

func (p *crowdedPod) dial(context.Context, string, string) (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dials++; p.dead {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		defer func() { _ = server.Close() }()
		for reader := bufio.NewReader(server); ; {
			r, err := http.ReadRequest(reader)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			status, body, delay := p.respond(r.URL.Path)
			if status == 0 {
				continue
			}
			<-time.After(delay)
			if _, _ = fmt.Fprintf(server, "HTTP/1.1 %d \r\nContent-Length: %d\r\n\r\n%s", status, len(body), body); p.closes {
				return
			}
		}
	}()
	return client, nil
}

// respond returns status 0 for no response.
func (p *crowdedPod) respond(path string) (status int, body string, delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	var n int
	_, notReadiness := fmt.Sscanf(path, "/v2/models/m%d/ready", &n)
	switch {
	case p.hung:
		return 0, "", 0
	case notReadiness == nil:
		return [...]int{modelReady: 200, modelUnloaded: 404, modelUnhealthy: 400, modelHung: 0}[p.models[n]], "", p.readinessTakes
	case path != "/v2/repository/index":
		return http.StatusOK, `{"versions":["1"]}`, 0
	case p.forbidsIndex:
		return http.StatusForbidden, "", 0
	}
	p.indexReadings++
	var rows []string
	for i, state := range p.models {
		if state != modelUnloaded {
			rows = append(rows, fmt.Sprintf(`{"name":"m%d","version":"3","state":"READY"}`, i))
		}
	}
	return http.StatusOK, "[" + strings.Join(rows, ",") + "]", p.indexReadingTakes
}

// start lists all the models by hand, and runs the first round.
func (p *crowdedPod) start(t *testing.T) *crowdedPod {
	p.t, p.fixture = t, inspected(t, network{}, core.Pod{HTTP: httpPort})
	p.Inventory.dial = p.dial
	pod := core.Pod{ID: "p", HTTP: httpPort}
	for i := range manyModels {
		pod.Models = append(pod.Models, core.PodModel{Name: core.ModelName(fmt.Sprint("m", i))})
	}
	p.SetPods([]core.Pod{pod})
	p.run(1)
	return p
}

// run runs rounds 500 ms apart, and counts the results of the last. The counters then cover all of them.
func (p *crowdedPod) run(rounds int) map[core.ObservationKind]int {
	var mu sync.Mutex
	observations := map[core.ObservationKind]int{}
	p.dials, p.requests, p.indexReadings = 0, 0, 0
	pod := *p.pod()
	for range rounds {
		<-time.After(500 * time.Millisecond)
		clear(observations)
		p.Check(p.t.Context(), pod, func(_ core.ModelName, observed core.ObservationKind) {
			mu.Lock()
			defer mu.Unlock()
			observations[observed]++
		})
		p.Inspect(p.t.Context(), "p")
		synctest.Wait()
	}
	return observations
}

func (p *crowdedPod) wantReady(rounds int, when string, want int) {
	p.t.Helper()
	if got := p.run(rounds); got[core.SawReady] != want {
		p.t.Errorf("%s: got %v after %d rounds, want %d models ready", when, got, rounds, want)
	}
}

const (
	roundsPerInspection = 10
	roundsPerTurn       = manyModels/modelsPerRound + 1
)

func TestManyModelsCostFewConnections(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := new(crowdedPod).start(t)
		if got := p.Catalog(nil, nil, &Catalog{}).Versions[core.BackendID{Pod: "p", Model: "m199"}]; fmt.Sprint(got) != "[3]" {
			t.Errorf("versions %v, want that of the index", got)
		}
		for i := 20; i < manyModels; i++ {
			p.models[i] = modelUnloaded
		}
		p.wantReady(roundsPerInspection+1, "most are unloaded", 20)
		p.wantReady(roundsPerInspection, "at rest", 20)
		const perInspection = 4 // three that identify the server, and the index
		if p.dials > roundsPerInspection+perInspection || p.requests > roundsPerInspection*2*modelsPerRound+perInspection || p.indexReadings != 1 {
			t.Errorf("5 s took %d connections, %d requests and %d readings of the index", p.dials, p.requests, p.indexReadings)
		}
		p.models[150] = modelReady
		p.wantReady(roundsPerInspection+1, "one is loaded", 21)
	})
}

func TestManyModelsTakeTurns(t *testing.T) {
	for name, p := range map[string]*crowdedPod{"index": {}, "no index": {forbidsIndex: true}, "no keep-alive": {closes: true}} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				rounds := 1
				if p.closes {
					rounds = roundsPerTurn
				}
				p.start(t).wantReady(rounds, "at the start", manyModels)
				for _, state := range []modelState{modelUnloaded, modelUnhealthy, modelHung} {
					p.models[77] = state
					p.wantReady(roundsPerTurn, fmt.Sprint("one has state ", state), manyModels-1)
					p.models[77] = modelReady
					p.wantReady(1, "it is back", manyModels)
				}
			})
		})
	}
}

func TestManyModelsFailTogether(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := new(crowdedPod).start(t)
		for want, fault := range map[core.ObservationKind]*bool{core.SawRefused: &p.dead, core.SawTimeout: &p.hung} {
			*fault = true
			for range 2 {
				if got := p.run(1); got[want] != manyModels || p.dials > maxSeparateAfterShared+4 {
					t.Errorf("got %v from %d connections, want %v for all", got, p.dials, want)
				}
			}
			*fault = false
			p.wantReady(1, "the pod is back", manyModels)
		}
		const hung = maxSeparateAfterShared + 1
		for i := range hung {
			p.models[i] = modelHung
		}
		p.wantReady(roundsPerTurn+1, "the first models hang", manyModels-hung)
	})
}

func TestSlowPodIsNotFlooded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := (&crowdedPod{readinessTakes: 2 * sharedWait}).start(t)
		if p.dials > maxSeparateAfterShared+6 {
			t.Errorf("the first round opened %d connections", p.dials)
		}
		p.wantReady(manyModels/modelsPerRound, "at the start", manyModels)
	})
}

func TestSlowIndexIsReadRarely(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := (&crowdedPod{indexReadingTakes: time.Second}).start(t)
		if p.wantReady(120, "at rest", manyModels); p.indexReadings != 1 {
			t.Errorf("the index was read %d times in a minute, want once", p.indexReadings)
		}
	})
}

func TestDistantPodGetsReadyModelsInOneRound(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := (&crowdedPod{readinessTakes: 20 * time.Millisecond}).start(t)
		if ready := len(p.entries[0].turns.ready); ready != manyModels {
			t.Errorf("%d models are ready after the first round, want %d", ready, manyModels)
		}
		p.dead = true
		p.wantReady(1, "the pod is dead", 0)
		p.dead = false
		p.wantReady(1, "the pod is back", manyModels)
	})
}

func TestDistantPodIsNotFloodedForModelsThatStayUnready(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := &crowdedPod{readinessTakes: 20 * time.Millisecond, forbidsIndex: true}
		for i := 20; i < manyModels; i++ {
			p.models[i] = modelUnloaded
		}
		p.start(t).wantReady(1, "most are unloaded", 20)
		if p.dials > maxSeparateAfterShared+4 {
			t.Errorf("a round opened %d connections", p.dials)
		}
	})
}
