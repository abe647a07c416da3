package main

import (
	"context"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

// These tests send requests to the first region of a fleet, which has only the model "near".

// withRemotePods runs a test on a fleet with one more region for each pod.
func withRemotePods(t *testing.T, pods unlikePods, test func(c *comparison, near entrance)) {
	slowtest.SkipSlow(t, "TestFleetEqualsOneServer runs the same fleet")
	prepareLifecycles(t)
	_ = os.Unsetenv("RHUMB_AGENT_LINGER") // which prepareLifecycles restores
	virtualtime.Test(t, func(t *testing.T) {
		c := newComparison(t, 0, 1+len(pods))
		c.pods = append(unlikePods{{engine: "vllm", model: "near"}}, pods...)
		for i, p := range c.pods {
			p.region, p.port, p.version = i, uint16(9000+i), "1"
		}
		c.state, c.victim = podsAtZero, pods[0] // which puts its model into agent.models
		c.hostBig()
		c.boot()
		c.open([]string{"keys create all", "keys create other", "keys create paid --provider acme", "keys create home --region us", "prices set big --input 1000 --output 1000"})
		test(c, c.entrances[0])
	})
}

// hostBig starts the provider acme, which serves one request for the model "big" each second.
func (c *comparison) hostBig() {
	hosted := &unlikePod{engine: "vllm", model: "hosted"}
	c.serveAt(c.single, 9100, &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("X-Takes", "1s")
		hosted.ServeHTTP(w, r)
	})})
	c.providers = []provider.Config{{
		Name: "acme", URL: "http://" + c.single.addr.String() + ":9100/v1", Credential: "operator", Concurrency: 1,
		Models: map[core.ModelName]string{"big": hosted.model},
	}}
}

var (
	bigChat  = clientCall{"all", "/v1/completions", `{"model":"big","prompt":"Hello"}`}
	bigInfer = tritonCalls[0].on("big", "all")
)

// startJob sends calls of one second all at once. Its result waits for them.
func (c *comparison) startJob(e entrance, call clientCall, calls int, headers ...string) (wait func() (failed int64, took time.Duration)) {
	var clients sync.WaitGroup
	var failed atomic.Int64
	c.call(e, listCalls[0].on("", call.key), 0) // opens the connection
	began := time.Now()
	for range calls {
		clients.Go(func() {
			if r := c.call(e, call, time.Second, headers...); r.status != http.StatusOK {
				c.t.Log(time.Since(began), r.status, r.body)
				failed.Add(1)
			}
		})
	}
	return func() (int64, time.Duration) {
		clients.Wait()
		return failed.Load(), time.Since(began)
	}
}

func (c *comparison) expectWithin(what string, limit time.Duration, status int, call func() callResult) {
	c.t.Helper()
	began := time.Now()
	if r := call(); r.status != status || time.Since(began) > limit {
		c.t.Errorf("%s: got %d %s after %v, want %d within %v", what, r.status, r.body, time.Since(began), status, limit)
	}
}

func TestForwardedRequestTakesItsTurn(t *testing.T) {
	withRemotePods(t, unlikePods{{engine: "vllm", model: "big"}}, func(c *comparison, near entrance) {
		wait := c.startJob(near, bigChat, 90)
		<-time.After(time.Second)
		if _, metrics := c.askAdmin(c.machines[1], directorAdmin+"/metrics"); !regexp.MustCompile(`rhumb_scale_demand_pods.*"big".* (1\.[2-9]|[2-9])`).Match(metrics) {
			c.t.Error("the job does not count as demand beyond the one busy pod")
		}
		other := bigChat.on("", "other")
		c.expectWithin("another key", 2*time.Second, http.StatusOK, func() callResult { return c.call(near, other, 0) })
		c.expectWithin("a short wait", 3*time.Second, http.StatusTooManyRequests, func() callResult { return c.call(near, bigChat, 0, "Rhumb-Max-Wait", "2") })
		c.expectWithin("low priority", 4*time.Second, http.StatusTooManyRequests, func() callResult {
			return c.call(near, other, 0, "Rhumb-Max-Wait", "3", "Rhumb-Priority", "low")
		})
		giveUp := func(call clientCall) string {
			ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
			defer cancel()
			return c.callUntil(ctx, near, call, 4*time.Second).id
		}
		waiting, running := giveUp(bigChat), giveUp(other)
		if failed, took := wait(); failed > 0 || took > 49*time.Second {
			c.t.Errorf("a job of 45 s lost %d calls and took %v", failed, took)
		}
		if costs := c.costs(); costs[waiting] != 0 || costs[running] == 0 {
			c.t.Errorf("leaving costs %v in the queue and %v on a pod", costs[waiting], costs[running])
		}
	})
}

func TestKeyWithAProviderIsForwardedToo(t *testing.T) {
	withRemotePods(t, unlikePods{{engine: "vllm", model: "big"}}, func(c *comparison, near entrance) {
		paid := bigChat.on("", "paid")
		waitForRival := c.startJob(near, bigChat, 90)
		<-time.After(10 * time.Second)
		if failed, took := c.startJob(near, paid, 40)(); failed > 0 || took > 30*time.Second {
			c.t.Errorf("lost %d calls and took %v; the provider or half of the pod alone needs 40 s, and both 20 s", failed, took)
		}
		waitForRival()
		c.mustRun(c.first(), "drain eu --force --reason upgrade")
		<-time.After(5 * time.Second)
		if r := c.call(near, paid, 0); r.ran != "big" {
			c.t.Errorf("the idle last copy was passed over: %+v", r)
		}
		c.pods[1].gone.Store(true)
		<-time.After(5 * time.Second)
		if failed, took := c.startJob(near, paid, 5)(); failed > 0 || took > 15*time.Second {
			c.t.Errorf("without pods, lost %d calls and took %v; the provider needs 5 s", failed, took)
		}
	})
}

func TestJobUsesAllRegionsAndSurvivesOne(t *testing.T) {
	for engine, x := range map[string]struct {
		call    clientCall
		mayFail int64 // because they may have run
	}{"vllm": {bigChat, 0}, "triton": {bigInfer, 2 * unlikePodSlots}} {
		t.Run(engine, func(t *testing.T) {
			pods := unlikePods{{engine: engine, model: "big"}, {engine: engine, model: "big", delay: 2 * time.Second}}
			withRemotePods(t, pods, func(c *comparison, near entrance) {
				if failed, took := c.startJob(near, x.call, 160)(); failed > 0 || took > 70*time.Second {
					c.t.Errorf("lost %d calls and took %v; both regions need 60 s, and the faster one 80 s", failed, took)
				}
				wait := c.startJob(near, x.call, 120)
				<-time.After(35 * time.Second) // longer than a request waits without working pods
				c.isolate(c.machines[2])
				if failed, _ := wait(); failed > x.mayFail {
					c.t.Errorf("the loss of a region failed %d calls", failed)
				}
			})
		})
	}
}

func TestLastCopyServesThroughAnUpgrade(t *testing.T) {
	withRemotePods(t, unlikePods{{engine: "triton", model: "big"}}, func(c *comparison, near entrance) {
		wait := c.startJob(near, bigInfer, 90)
		if r := c.run(c.first(), "drain eu --force --reason upgrade --wait 3s"); r.code == exitOK || !strings.Contains(r.stderr, "no other region serves big") {
			c.t.Errorf("the drain does not name the last copy: %v", r)
		}
		if r := c.run(c.first(), "status"); !strings.Contains(r.stdout, "warning: Only drained regions serve `big`") {
			c.t.Errorf("rhumb status: %v", r)
		}
		began := time.Now()
		if c.stop(c.machines[1]); time.Since(began) > 32*time.Second {
			c.t.Errorf("the other region's queue kept the agent for %v", time.Since(began))
		}
		waitForLater := c.startJob(near, clientCall{key: "all", path: "/v2/models/big/config"}, 1)
		<-time.After(35 * time.Second) // longer than a request waits without working pods
		c.machines[1].daemon = c.spawn(c.machines[1], "run")
		early, _ := wait()
		if later, _ := waitForLater(); early+later > 0 {
			c.t.Errorf("%d queued and %d later calls failed", early, later)
		}
	})
}

func TestWaitForALostModelEnds(t *testing.T) {
	withRemotePods(t, unlikePods{{engine: "vllm", model: "big", adapter: "sql"}, {engine: "vllm", model: "unconfigured"}}, func(c *comparison, near entrance) {
		call := func() callResult { return c.call(near, bigChat, 0) }
		c.pods[1].gone.Store(true)
		c.pods[2].gone.Store(true)
		<-time.After(2 * time.Second)
		c.expectWithin("no pods", 31*time.Second, http.StatusServiceUnavailable, call)
		c.expectWithin("pods that have left", 2*time.Second, http.StatusServiceUnavailable, func() callResult {
			return c.call(near, openAICalls[0].on("unconfigured", "all"), 0, "Rhumb-Max-Wait", "1")
		})
		time.AfterFunc(time.Second, func() { c.pods[1].gone.Store(false) })
		c.expectWithin("an adapter's new pod", 4*time.Second, http.StatusOK, func() callResult { return c.call(near, openAICalls[0].on("sql", "all"), 0) })
		<-time.After(2 * time.Second)
		c.isolate(c.machines[1])
		<-time.After(5 * time.Second)
		c.expectWithin("a lost region", 31*time.Second, http.StatusServiceUnavailable, call)
	})
}

func TestOpenCallsDoNotProlongAFutileWait(t *testing.T) {
	pods := unlikePods{{engine: "triton", model: "big"}, {engine: "triton", model: "big"}}
	withRemotePods(t, pods, func(c *comparison, near entrance) {
		wait := c.startJob(near, bigInfer, 1, "X-Takes", "5s")
		<-time.After(time.Second)
		refused := clientCall{"other", "/v2/models/big/versions/2/infer", bigInfer.body}
		c.expectWithin("an unknown version", time.Second, http.StatusNotFound, func() callResult { return c.call(near, refused, 0) })
		wait()
		wait = c.startJob(near, bigInfer, 30)
		<-time.After(1500 * time.Millisecond)
		for _, p := range pods {
			p.gone.Store(true)
		}
		if failed, took := wait(); failed == 0 || took > 40*time.Second {
			c.t.Errorf("%d calls failed after %v; without pods, they may wait for 30 s", failed, took)
		}
	})
}

func TestBoundKeyGainsNoRemoteName(t *testing.T) {
	withRemotePods(t, unlikePods{{engine: "library", model: "big:latest"}}, func(c *comparison, near entrance) {
		c.mustRun(c.first(), "routes set chat big")
		for _, call := range slices.Concat(listCalls[:4], []clientCall{{path: "/v1/models/big"}, bigChat}) {
			if r := c.call(near, call.on("", "all"), 0); r.status != http.StatusOK || !strings.Contains(r.body+r.ran, "big") {
				c.t.Errorf("%s without a restriction: %d %s", call.path, r.status, r.body)
			}
			for _, r := range []callResult{
				c.call(near, call.on("", "home"), 0, "Rhumb-Max-Wait", "1"),
				c.call(near, call.on("", "all"), 0, core.GeographyHeader, "mars"),
			} {
				if r.status == http.StatusOK && regexp.MustCompile("big|chat").MatchString(r.body+r.ran) {
					c.t.Errorf("%s with a restriction: %s", call.path, r.body)
				}
			}
		}
	})
}

func TestCommandsResolveNames(t *testing.T) {
	pods := unlikePods{{engine: "library", model: "smol:latest"}, {engine: "sglang", model: "big", adapter: "sql"}}
	withRemotePods(t, pods, func(c *comparison, near entrance) {
		expect := func(line, want string) {
			c.t.Helper()
			if r := c.run(c.first(), line); !regexp.MustCompile(want).MatchString(r.String()) {
				c.t.Errorf("rhumb %s: want %q in %v", line, want, r)
			}
		}
		smol := openAICalls[0].on("smol", "all")
		c.call(near, smol, 0)
		expect("keys create capped --budget 1", "have a price: near, smol, smol:latest;")
		expect("routes set smol smol:latest --fallback near", "exit 0")
		expect("routes set chat smol", "exit 0")
		expect("routes set again chat", "is an alias")
		expect("retire model smol", "strand the clients of the route chat")
		expect("routes set chat typo --force", "exit 0")
		<-time.After(30 * time.Second)
		expect("status", "no pod or provider has the model typo of the route chat\n")
		expect("usage --model smol", "all +smol:latest +1 ")
		expect("requests --model smol", "smol:latest")
		expect("check fleet --model smol --region mars", "no such region")
		expect("routes remove smol", "exit 0")
		expect("retire model smol --force", "model smol:latest:")
		c.pods[2].unloaded.Store(true)
		<-time.After(4 * time.Second)
		c.expectWithin("a retired model", 0, http.StatusNotFound, func() callResult { return c.call(near, smol, 0) })
		for _, name := range []string{"big", "big:sql", "sql"} {
			expect("explain 192.0.2.1 "+name, "no region serves")
		}
	})
}
