package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var (
	oneServerSeeds = flag.Uint64("oneserver.seeds", 12, "run TestFleetEqualsOneServer with this `number` of seeds")
	oneServerFirst = flag.Uint64("oneserver.first", 1, "first `seed` for -oneserver.seeds")
)

// podsState is what happens to the pods after they have been compared while idle.
type podsState string

const (
	podsFull    podsState = "full"           // clients beside each pod keep a queue
	podsDrained podsState = "drained"        // a region is drained
	podsAtZero  podsState = "scaled to zero" // a pod is gone, and returns while requests wait
	podsRemoved podsState = "removed"        // a model is taken off a running server
)

var podsStates = []podsState{podsFull, podsDrained, podsAtZero, podsRemoved}

// TestFleetEqualsOneServer gives the same unlike pods, routes, keys and prices to rhumb serve and to a fleet. Every operation
// must have the same status, model, list and cost at every gateway, through the redirector and through rhumb connect,
// whichever spelling a setting or a request uses.
//
// These differences are intended:
//
//   - The redirector checks no keys, so it answers 404 for an unknown name where a gateway may answer 403.
//   - A model that is not in agent.models, and whose pods have all left, is expected back by a fleet and unknown to one
//     server. The test configures the model that it scales to zero.
//   - Health, Triton's statistics, hosted providers and the model of a request that names none are those of one region.
//     The test does not ask for them.
//   - The order of Ollama's lists, and "created" in OpenAI's, depend on the gateway.
//
// The commands and daemons are real. For more seeds:
//
//	go test ./cmd/rhumb -run TestFleetEqualsOneServer -oneserver.first 100 -oneserver.seeds 1000 -timeout 1h
func TestFleetEqualsOneServer(t *testing.T) {
	prepareLifecycles(t)
	seeds := slowtest.Seeds(*oneServerSeeds)
	if virtualtime.Raced { // the detector makes a seed five times as slow
		seeds = max(1, seeds/12)
	}
	for seed := *oneServerFirst; seed < *oneServerFirst+seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				c := newComparison(t, seed, 2+int(seed%3))
				c.generatePods()
				c.boot()
				c.open(c.generateSettings())
				c.checkListsAreServed()
				c.check(slices.Concat(c.compare("idle"), c.compareInState()))
			})
		})
	}
}

// comparedCall holds the results of one operation.
type comparedCall struct {
	clientCall
	state podsState
	want  callResult   // at the one server
	got   []callResult // at each entrance
}

// compare sends generated operations to the one server and to all entrances at once.
func (c *comparison) compare(state podsState) (all []*comparedCall) {
	var clients sync.WaitGroup
	for _, call := range c.generateCalls() {
		x := &comparedCall{clientCall: call, state: state, got: make([]callResult, len(c.entrances))}
		all = append(all, x)
		start := func(result *callResult, at, next entrance) {
			spelled := clientCall{call.key, c.respell(call.path), c.respell(call.body)}
			clients.Go(func() { *result = c.perform(spelled, at, next) })
		}
		start(&x.want, c.reference, c.reference)
		for i, e := range c.entrances {
			start(&x.got[i], e, c.entrances[(i+1)%len(c.entrances)])
		}
		if state != podsAtZero { // the test's own requests must not delay others until they fall back
			clients.Wait()
		}
	}
	clients.Wait()
	return all
}

// perform carries out an operation. It reads a response that was stored through the next entrance.
func (c *comparison) perform(call clientCall, at, next entrance) callResult {
	result := c.call(at, call, 0)
	var stored struct{ ID string }
	if call.path == "/v1/responses" && result.status == http.StatusOK && json.Unmarshal([]byte(result.body), &stored) == nil {
		read := c.call(next, clientCall{key: call.key, path: "/v1/responses/" + stored.ID}, 0)
		result.status, result.body = read.status, read.body
	}
	return result
}

func (c *comparison) compareInState() []*comparedCall {
	settles := 2 * time.Second
	switch c.state {
	case podsFull:
		defer c.fillPods()()
	case podsDrained:
		c.mustRun(c.first(), "drain --force --reason upgrade "+c.machines[c.victim.region].region)
	case podsAtZero:
		c.victim.gone.Store(true)
		time.AfterFunc(settles+4*time.Second, func() { c.victim.gone.Store(false) })
	case podsRemoved:
		c.victim.unloaded.Store(true)
		settles += 6 * time.Second // for the next reading of Triton's repository
	}
	<-time.After(settles)
	return c.compare(c.state)
}

// fillPods keeps more requests than it has slots at each pod's own gateway, until stop is called.
func (c *comparison) fillPods() (stop func()) {
	var clients sync.WaitGroup
	var stopped atomic.Bool
	for _, p := range c.pods {
		for range unlikePodSlots + 1 {
			for _, e := range []entrance{c.reference, c.entrances[p.region]} {
				clients.Go(func() {
					for !stopped.Load() && !c.t.Failed() {
						if r := c.call(e, p.calls()[0].on(p.model, "all"), 200*time.Millisecond); r.status != http.StatusOK {
							c.t.Errorf("a client of %s at %s gets %d %s", p.model, e.name, r.status, r.body)
						}
					}
				})
			}
		}
	}
	return func() {
		stopped.Store(true)
		clients.Wait()
	}
}

// checkListsAreServed checks at one gateway that a name is listed for a key exactly if it is served in some API.
func (c *comparison) checkListsAreServed() {
	at := c.entrances[c.random.IntN(len(c.machines))]
	for _, key := range []string{"all", "few"} {
		list := c.call(at, listCalls[0].on("", key), 0).list
		for _, name := range slices.Concat(c.models, mapSlice(c.models, shortName), []string{"chat", "split", "safe"}) {
			isServed := c.call(at, openAICalls[0].on(name, key), 0).ran != "" || c.call(at, tritonCalls[0].on(name, key), 0).ran != ""
			if isListed := strings.Contains(list, `"id":"`+name+`"`); isListed != isServed {
				c.t.Errorf("%s for the key %s at %s: listed %t, served %t", name, key, at.name, isListed, isServed)
			}
		}
	}
}

func (c *comparison) check(all []*comparedCall) {
	costs, served := c.costs(), 0
	summary := func(r callResult) string {
		return fmt.Sprintf("%d, ran %q, cost %v %s", r.status, r.ran, costs[r.id], r.list)
	}
	for _, x := range all {
		if x.want.ran != "" {
			served++
		}
		if x.want.status == http.StatusServiceUnavailable && strings.Contains(x.path, "/completions") {
			c.t.Errorf("%s, %v: one server has not waited for its pod: %s", x.state, x.clientCall, x.want.body)
		}
		for i, got := range x.got {
			isKeyless := c.entrances[i].url == redirectorURL && x.want.status == http.StatusForbidden && got.status == http.StatusNotFound
			if summary(got) != summary(x.want) && !isKeyless {
				c.t.Errorf("%s, %v\n%s: %s %.150s\none server: %s %.150s", x.state, x.clientCall, c.entrances[i].name, summary(got), got.body, summary(x.want), x.want.body)
			}
		}
	}
	if served == 0 {
		c.t.Error("no operation has reached a pod")
	}
}
