package faults

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

// load is a number of clients for each model.
type load struct {
	name    string
	clients map[string]int
}

var (
	lowLoad  = load{"low", map[string]int{"llama": 8, "mistral": 4, "hosted": 2}}
	highLoad = load{"high", map[string]int{"llama": 32, "mistral": 8, "hosted": 2}}
)

const (
	grpcProtocol         = "grpc"
	minTokens, maxTokens = 6, 12
	maxThinkTime         = 400 * time.Millisecond
	// A client abandons a request whose pause exceeds the allowed one by giveUpMargin.
	giveUpMargin = 3 * time.Second
)

var (
	providerProtocols = []string{string(requester.Completions), string(requester.CompletionsStream)}
	allProtocols      = append([]string{string(requester.Generate), string(requester.GenerateStream), grpcProtocol}, providerProtocols...)
)

// clients sends requests and records them.
type clients struct {
	giveUpAfter time.Duration
	fleet       *fleet
	stop        context.CancelFunc
	running     sync.WaitGroup

	mu        sync.Mutex
	requests  []request
	lastEnded map[string]time.Duration // by client
}

// startClients starts clients, of which half use rhumb connect and half a fixed gateway in Paris.
func startClients(f *fleet, l load, giveUpAfter time.Duration) *clients {
	sending, stop := context.WithCancel(f.Context())
	c := &clients{giveUpAfter: giveUpAfter, fleet: f, stop: stop, lastEnded: map[string]time.Duration{}}
	f.Cleanup(c.finish)
	entries := []string{viaConnect, paris.gateways[0], viaConnect, paris.gateways[1]}
	c.mu.Lock()
	defer c.mu.Unlock()
	for model, count := range l.clients {
		for i := range count {
			name := fmt.Sprintf("%s-%d", model, i)
			c.lastEnded[name] = 0
			c.running.Go(func() { c.runClient(sending, name, model, entries[i%len(entries)]) })
		}
	}
	return c
}

// runClient sends one request after another until sending is canceled.
func (c *clients) runClient(sending context.Context, name, model, entry string) {
	random := newRandom(*seed, c.fleet.Name()+name)
	protocols, keys := allProtocols, []string{plainKey, paidKey, boundKey}
	if model == "hosted" {
		protocols, keys = providerProtocols, []string{paidKey, paidKey, boundKey}
	}
	client.Pause(sending, randomDuration(random, minTokens*interToken))
	for n := 0; sending.Err() == nil; n++ {
		key := keys[random.IntN(len(keys))]
		r := request{
			ID: fmt.Sprintf("%s-%d", name, n), Entry: entry, Model: model, Bound: key == boundKey,
			Protocol: protocols[random.IntN(len(protocols))], OutputTokens: minTokens + random.Int64N(maxTokens-minTokens+1),
		}
		c.send(&r, key)
		c.mu.Lock()
		c.requests = append(c.requests, r)
		c.lastEnded[name] = r.Ended
		c.mu.Unlock()
		client.Pause(sending, randomDuration(random, maxThinkTime))
	}
}

func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}

// send sends a request once, and fills in its outcome.
func (c *clients) send(r *request, key string) {
	f := c.fleet
	prompt := r.ID + " asks for a story about the sea"
	if r.Bound {
		prompt += " " + marker
	}
	r.PromptTokens = int64(executor.CountTokens(prompt))
	r.Want = strings.Join(tritontest.Tokens(r.Model, prompt, int(r.OutputTokens)), "")

	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	watchdog := time.AfterFunc(c.giveUpAfter, cancel)
	defer watchdog.Stop()
	r.Began = f.now()
	r.Ended = r.Began
	endPause := func() {
		now := f.now()
		r.Pause, r.Ended = max(r.Pause, now-r.Ended), now
		watchdog.Reset(c.giveUpAfter)
	}
	response, err := c.generate(ctx, r, requester.Request{
		Model: r.Model, Prompt: prompt, Tokens: int(r.OutputTokens), OnText: endPause,
		Header: map[string]string{"Authorization": "Bearer " + f.tokens[key], "X-Request-Id": r.ID},
	})
	endPause()
	r.Text, r.Resumed = response.Text, response.Resumed
	if err != nil {
		r.Error = strings.TrimSpace(err.Error())
	}
}

// generate uses a new connection, because libraries repeat requests on stale ones and delay them after a failed dial.
func (c *clients) generate(ctx context.Context, r *request, q requester.Request) (requester.Response, error) {
	entry, dial := c.fleet.entry(r.Entry), c.fleet.dialFrom(viaConnect)
	if r.Protocol != grpcProtocol {
		overHTTP := requester.NewHTTP("http://"+entry.String(), &http.Transport{DialContext: dial}, requester.API(r.Protocol))
		defer overHTTP.Close()
		return overHTTP.Generate(ctx, q)
	}
	overGRPC, err := requester.NewGRPC(entry, dial)
	if err != nil {
		return requester.Response{}, err
	}
	defer overGRPC.Close()
	return overGRPC.Generate(ctx, q)
}

// awaitRunning waits until the requests that are running now have ended.
func (c *clients) awaitRunning() {
	now := c.fleet.now()
	c.fleet.await("the running requests have ended", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.Min(slices.Collect(maps.Values(c.lastEnded))) > now
	})
}

// finish lets the running requests end, and sends no more.
func (c *clients) finish() {
	c.stop()
	c.running.Wait()
}
