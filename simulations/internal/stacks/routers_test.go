package stacks

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

var engines = flag.String("engines", "", "`directory` with the Python environments dynamo and routers")

const (
	// workerSlots is what the agents believe of each worker. The routers refuse requests well before that.
	workerSlots = 4
	allWorkers  = 3

	// The arguments after the member's are its location, its model's settings, and its two frontends.
	routedAgentConfig = memberConfig + `
gossip: {bind: "%[2]s:7946", key_file: gossip.key, seeds: ["` + directorIP + `:7946"]}
agent:
  name: a
  region: %[1]s
  location: %[3]s
  endpoints: [{url: "http://%[2]s:8080"}]
  listen: ["%[2]s:8080"]
  models: [{name: llama%[4]s}]
  discovery: [{type: static, pods: [{name: f0, openai: "%[2]s:8000"%[5]s}, {name: f1, openai: "%[2]s:8001"%[5]s}]}]
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper}
`
)

// stack is a router with frontends on the ports 8000 and 8001, and two groups of workers: one, and the other two.
type stack struct {
	engine                string
	modelKeys, podKeys    string
	startGroup, killGroup func(group int)
	stall                 func(stalled bool) // the worker of the first group
}

// routedRegion is a region whose pods are the frontends of a stack.
type routedRegion struct {
	region
	stack
}

func TestDynamoAndSGLangRouter(t *testing.T) {
	checkRouters(t, (*fleet).startDynamo, (*fleet).startSGLangRouter)
}

func TestVLLMRouterAndMockLLMD(t *testing.T) {
	checkRouters(t, func(f *fleet, at netip.Addr) stack { return f.startListingRouter(at, "vllm") }, (*fleet).startMockLLMD)
}

// TestStalledWorker checks that new streams are served while one worker of each router does not respond. Those that reach
// it wait, as for a long prompt, and none gets an error.
func TestStalledWorker(t *testing.T) {
	f, a, b := startRouters(t, (*fleet).startDynamo, (*fleet).startSGLangRouter)
	for _, r := range []*routedRegion{a, b} {
		f.underLoad(r, stalledWorker, 4, func(served *tally) {
			served.await(f, r.name, 4)
			var later sync.WaitGroup
			defer later.Wait()
			r.stall(true)
			defer r.stall(false)
			total := func() int { return served.add(a.name, 0) + served.add(b.name, 0) }
			for want, sent := total()+24, 0; total() < want; sent++ {
				if sent == 200 {
					f.Fatalf("%s: requests do not go on", r.engine)
				}
				later.Go(func() { served.add(f.complete(r.url(), true), 1) })
				client.Pause(f.Context(), 300*time.Millisecond)
			}
		})
	}
	f.must(f.cluster.PollExit())
}

// stalledWorker names the step in which all clients ask for streams.
const stalledWorker = "stalled worker"

func startRouters(t *testing.T, stacks ...func(*fleet, netip.Addr) stack) (f *fleet, a, b *routedRegion) {
	if *rhumb == "" || *engines == "" {
		t.Skip("run make suite NAME=stacks")
	}
	f = startFleet(t)
	a, b = f.addRoutedRegion("paris", "aws/eu-west-3", 1, stacks[0]), f.addRoutedRegion("dublin", "aws/eu-west-1", 2, stacks[1])
	for _, r := range []*routedRegion{a, b} {
		f.awaitWorkers(r, allWorkers)
	}
	return f, a, b
}

// checkRouters overloads each of two regions and kills its workers, while the other has room.
func checkRouters(t *testing.T, stacks ...func(*fleet, netip.Addr) stack) {
	f, a, b := startRouters(t, stacks...)
	for _, pair := range [][2]*routedRegion{{a, b}, {b, a}} {
		r, other := pair[0], pair[1]
		f.underLoad(r, "overload", 24, func(served *tally) {
			served.await(f, other.name, 20)
			served.await(f, r.name, 20)
			rhumbtest.Eventually(f, patience, func() bool { return f.hasRefused(r) }, r.engine+" refuses a request")
		})
		f.underLoad(r, "loss of two workers", 4, func(served *tally) {
			served.await(f, r.name, 4)
			r.killGroup(1)
			f.awaitWorkers(r, 1)
			served.await(f, r.name, 4)
		})
		f.underLoad(r, "loss of the last worker", 4, func(served *tally) {
			served.await(f, r.name, 4)
			r.killGroup(0)
			f.awaitWorkers(r, 0)
			served.await(f, other.name, 12)
		})
		if r == a {
			r.startGroup(0)
			r.startGroup(1)
			f.awaitWorkers(r, allWorkers)
		}
	}
	f.must(f.cluster.PollExit())
}

func (f *fleet) addRoutedRegion(name, location string, n byte, start func(*fleet, netip.Addr) stack) *routedRegion {
	r := &routedRegion{region: region{name: name, addr: netip.AddrFrom4([4]byte{127, 78, n, 1})}}
	r.stack = start(f, r.addr)
	r.startGroup(0)
	r.startGroup(1)
	f.run("keygen", "region", name, "--endpoint", r.url())
	f.write(name+".yaml", routedAgentConfig, name, r.addr, location, r.modelKeys, r.podKeys)
	r.agent = f.start(name, *rhumb, "agent", "-c", f.cluster.Path(name+".yaml"))
	return r
}

// hasRefused reports whether a region's router has refused any request as full.
func (f *fleet) hasRefused(r *routedRegion) bool {
	page, _ := get(f.Context(), "http://"+r.addr.String()+":8088/metrics")
	return refusals.MatchString(page)
}

var refusals = regexp.MustCompile(`(?m)^rhumb_pool_requests_total\{end="not.started".*\} [1-9]`)

// getAdmin decodes a page of a daemon's admin API.
func (f *fleet) getAdmin(address, path string, out any) error {
	req, err := http.NewRequestWithContext(f.Context(), http.MethodGet, "http://"+address+path, nil)
	f.must(err)
	req.Header.Set("Authorization", "Bearer "+f.cluster.AdminToken(address))
	res, err := direct.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	return json.NewDecoder(res.Body).Decode(out)
}

// awaitWorkers waits until a region's two frontends count as that many workers, and have no more than their slots.
func (f *fleet) awaitWorkers(r *routedRegion, workers int) {
	f.Helper()
	begun := time.Now()
	rhumbtest.Eventually(f, 2*patience, func() bool {
		var pods []struct {
			Engine, State  string
			Workers, Slots int
		}
		// Dynamo stops listing a model without workers, and the API has a row only for a pod with a model.
		if f.getAdmin(r.addr.String()+":8088", "/api/v1/pods", &pods) != nil || len(pods) != 2 && workers > 0 {
			return false
		}
		slots := 0
		for _, p := range pods {
			if taking := p.State == "ready" || p.State == "warming"; taking != (workers > 0) || taking && (p.Engine != r.engine || p.Workers != workers) {
				return false
			}
			slots += p.Slots
		}
		// Refusals lower the slots, but there have been none when all workers are new.
		return workers == 0 || slots == workers*workerSlots || workers < allWorkers && slots < workers*workerSlots
	}, fmt.Sprintf("%s has %d workers", r.engine, workers))
	f.Logf("%s: %d workers after %.0f s", r.engine, workers, time.Since(begun).Seconds())
}

// tally counts results: the region that served a request, or else how it failed.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(result string, n int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[result] += n
	return t.counts[result]
}

// await waits until a region has served that many more requests.
func (t *tally) await(f *fleet, region string, more int) {
	f.Helper()
	want := t.add(region, 0) + more
	rhumbtest.Eventually(f, patience, func() bool { return t.add(region, 0) >= want }, region+" serves")
}

// underLoad runs a step while clients send requests to a region, half of them for streams. Only a stream that has begun
// may fail, when its worker dies.
func (f *fleet) underLoad(r *routedRegion, name string, clients int, step func(*tally)) {
	f.Helper()
	results := &tally{counts: map[string]int{}}
	ctx, stop := context.WithCancel(f.Context())
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			for ; ctx.Err() == nil; client.Pause(ctx, 20*time.Millisecond) {
				results.add(f.complete(r.url(), i%2 == 0 || name == stalledWorker), 1)
			}
		})
	}
	defer func() {
		stop()
		running.Wait()
		f.Logf("%s, %s: %v", r.engine, name, results.counts)
		for result := range results.counts {
			if strings.HasPrefix(result, "error") || result == "cut" && name == "overload" {
				f.Errorf("%s, %s: a client got %s", r.engine, name, result)
			}
		}
	}()
	step(results)
}

// complete requests a completion, and returns the region that served it, "cut", or the error.
func (f *fleet) complete(url string, stream bool) string {
	body := fmt.Sprintf(`{"model":"llama","prompt":"word %d","max_tokens":80,"ignore_eos":true,"stream":%v}`, time.Now().UnixNano(), stream)
	req, err := http.NewRequestWithContext(f.Context(), http.MethodPost, url+"/v1/completions", strings.NewReader(body))
	if err != nil {
		return "error " + err.Error()
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Api-Key", f.tokens["any"])
	res, err := direct.Do(req)
	if err != nil {
		return "error " + err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	switch {
	case res.StatusCode != http.StatusOK:
		return fmt.Sprintf("error %d %.100q", res.StatusCode, text)
	case err != nil || !strings.Contains(string(text), `"length"`):
		return "cut"
	default:
		return res.Header.Get("Rhumb-Region")
	}
}
