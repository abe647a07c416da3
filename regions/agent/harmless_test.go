package agent

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

var harmlessSeeds = flag.Uint64("harmless-seeds", 24, "the number of fleets that TestHealthyEnginesLoseNoRequest generates")

// healthyFleet is a generated fleet of equal engines, and its requests.
type healthyFleet struct {
	Engine        engineTraits
	Regions, Pods int
	KnownSlots    bool // the agents' configuration has the engines' slots
	Requests      []scriptedRequest
}

type scriptedRequest struct {
	At             time.Duration
	Prefill, Pause int // seconds
	Streamed       bool
}

func drawFleet(seed uint64) healthyFleet {
	rng := rand.New(rand.NewPCG(seed, 0))
	either := func() bool { return rng.IntN(2) == 0 }
	silence := func() int { return []int{0, rng.IntN(10), rng.IntN(70), rng.IntN(301)}[rng.IntN(4)] }
	f := healthyFleet{Regions: 1 + rng.IntN(3), Pods: 1 + rng.IntN(2), KnownSlots: either()}
	f.Engine = engineTraits{
		Owner: []string{"vllm", "llamacpp", "library", "someone"}[seed%4], Slots: []int{1, 2, 4, 1 + rng.IntN(64)}[rng.IntN(4)],
		Metrics: either(), EarlyHeaders: either(), ProbesWait: rng.IntN(3) == 0, PrefillStops: either(),
	}
	if rng.IntN(3) == 0 {
		f.Engine.Loading = time.Duration(silence()) * time.Second
	}
	// More requests than slots are an overload, which the queue's limit is meant to refuse.
	for range 1 + rng.IntN(min(4, f.Pods*f.Engine.Slots)) {
		r := scriptedRequest{At: time.Duration(rng.IntN(20_000)) * time.Millisecond, Streamed: rng.IntN(3) > 0}
		if either() {
			r.Prefill = silence()
		} else {
			r.Pause = silence()
		}
		f.Requests = append(f.Requests, r)
	}
	return f
}

// maxStarts returns how often a request may start. Once others have shown what is usual, one that waits far longer on a
// pod without any progress looks like a hang, and so may its first copy.
func (f healthyFleet) maxStarts() int {
	looksHung := func(r scriptedRequest) bool { return r.Prefill+r.Pause+int(f.Engine.Loading.Seconds()) >= 25 }
	switch {
	case len(f.Requests) > 1 && slices.ContainsFunc(f.Requests, looksHung):
		return 3
	case f.mayStartTwice():
		return 2
	default:
		return 1
	}
}

// mayStartTwice reports whether failed probes or a stopped stream can put a request in doubt.
func (f healthyFleet) mayStartTwice() bool {
	for _, r := range f.Requests {
		stops := r.Streamed && r.Pause > 0 || r.Prefill > 0 && f.Engine.PrefillStops && len(f.Requests) > 1
		blocks := r.Prefill > 0 || f.Engine.Loading > 0
		if stops && f.Engine.sendsEveryToken() || blocks && f.Engine.ProbesWait {
			return true
		}
	}
	return false
}

// TestHealthyEnginesLoseNoRequest sends the same requests to an engine and through a fleet of equal engines. It
// also checks that bursts take at most 1.1 times as long as under plain least connections.
func TestHealthyEnginesLoseNoRequest(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	seeds := slowtest.Seeds(*harmlessSeeds)
	if virtualtime.Raced { // the detector makes a seed five times as slow
		seeds = max(seeds/3, 1)
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			f := drawFleet(seed)
			t.Logf("%+v", f)
			inVirtualTime(t, f.check)
		})
		t.Run(fmt.Sprint("bursts ", seed), func(t *testing.T) {
			b := drawBursts(seed)
			t.Logf("%+v", b)
			inVirtualTime(t, b.check)
		})
	}
}

func (f healthyFleet) check(m *members) {
	t := m.t
	sites, engines := f.start(m)
	direct := "http://" + m.serve(newSlowEngine(f.Engine)).String()
	var clients sync.WaitGroup
	for i, r := range f.Requests {
		var want, got string
		var both sync.WaitGroup
		both.Go(func() { want = r.send(sites[0], direct, i) })
		both.Go(func() { got = r.send(sites[0], sites[0].url(""), i) })
		clients.Go(func() {
			if both.Wait(); got != want || !strings.HasSuffix(want, " w11") {
				t.Errorf("request %d: got %q, and %q directly", i, got, want)
			}
		})
	}
	done := make(chan struct{})
	go func() {
		clients.Wait()
		close(done)
	}()
	superviseUntil(done, sites)
	for i := range f.Requests {
		starts := 0
		for _, e := range engines {
			e.locked(func() { starts += e.starts[i] })
		}
		if starts > f.maxStarts() {
			t.Errorf("request %d started %d times", i, starts)
		}
	}
}

func (f healthyFleet) start(m *members) (sites []*site, engines []*slowEngine) {
	m.count = 0
	for i := range f.Regions {
		o, _ := m.options(core.RegionID(fmt.Sprint("region-", i)), "llama")
		var pods []core.Pod
		for k := range f.Pods {
			e, model := newSlowEngine(f.Engine), core.PodModel{Name: "llama"}
			if f.KnownSlots {
				model.Slots = f.Engine.Slots
			}
			engines = append(engines, e)
			pods = append(pods, openAIPod(k, m.serve(e), model))
		}
		source, err := discovery.NewStatic(pods)
		if err != nil {
			m.t.Fatal(err)
		}
		o.Sources = []discovery.Source{source}
		sites = append(sites, m.start(o, nil))
	}
	<-time.After(3 * time.Second)
	return sites, engines
}

func openAIPod(number int, at netip.AddrPort, model core.PodModel) core.Pod {
	return core.Pod{ID: core.PodID(fmt.Sprint("pod-", number)), OpenAI: at, Models: []core.PodModel{model}}
}

// superviseUntil fails the test if a model is called failing. Without a director, the agents plan spillover themselves.
func superviseUntil(done <-chan struct{}, sites []*site) {
	for reported := false; ; {
		select {
		case <-done:
			return
		case <-time.After(time.Second):
		}
		for _, s := range sites {
			if !reported && s.pool.Models(time.Now(), nil)[0].Failing == core.Whole {
				reported = true
				s.t.Errorf("the model is called failing in %s", s.opts.Region)
			}
		}
	}
}

// send returns the text of the response, or a description of the failure.
func (r scriptedRequest) send(from *site, url string, id int) string {
	<-time.After(r.At)
	body := fmt.Sprintf(`{"model":"llama","prompt":"request=%d prefill=%d pause=%d","max_tokens":%d,"stream":%t}`,
		id, r.Prefill, r.Pause, scriptedWords, r.Streamed)
	res, answer, err := from.do(http.MethodPost, url+"/v1/completions", body)
	if err != nil {
		return err.Error()
	}
	if res.StatusCode != http.StatusOK || strings.Contains(answer, `"error"`) || r.Streamed != strings.HasSuffix(answer, "[DONE]\n\n") {
		return res.Status + " " + answer
	}
	var text strings.Builder
	for line := range strings.Lines(answer) {
		var chunk struct{ Choices []struct{ Text string } }
		if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &chunk) == nil && len(chunk.Choices) > 0 {
			text.WriteString(chunk.Choices[0].Text)
		}
	}
	return text.String()
}
