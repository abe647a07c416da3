package proxy_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// periodLimit returns one of the limits that requests wait for, at so many tokens.
func periodLimit(kind int, tokens int64) quota.Limits {
	return []quota.Limits{{TokensPerDay: tokens}, {TokensPerMonth: tokens}, {Budget: usage.Money(tokens) * budget.Unit}}[kind%3]
}

func research(limits quota.Limits) map[string]budget.Team {
	return map[string]budget.Team{"research": {Limits: limits}}
}

// Each team has a job that submits far more than the team may reserve, and a person with a higher priority.
func TestLimitsDelayNoHigherPriorityAndHoldNoMoreThanTheBound(t *testing.T) {
	for seed := range slowtest.Seeds(16) {
		runInVirtualTime(t, fmt.Sprint(seed), func(t *testing.T) {
			const limit, people = 100_000, 3
			random := rand.New(rand.NewPCG(seed, 1))
			pick := func(of ...int64) int64 { return of[random.IntN(len(of))] }
			models := []string{"llama", "mistral", "chat"}
			teams := map[string]budget.Team{}
			var keys []keyring.Key
			for i := range people {
				team := fmt.Sprint("team", i)
				teams[team] = budget.Team{Limits: periodLimit(random.IntN(3), limit)}
				class := core.Class(pick(int64(core.ClassNormal), int64(core.ClassHigh)))
				job := keyring.Key{ID: fmt.Sprint("job", i), Team: team, Class: core.Class(pick(int64(core.ClassLow), int64(class-1)))}
				if random.IntN(3) == 0 {
					job.Limits = periodLimit(random.IntN(3), pick(limit/10, limit))
				}
				keys = append(keys, job, keyring.Key{ID: fmt.Sprint("person", i), Team: team, Class: class})
			}
			slots, bound := int(pick(4, 1000)), pick(2<<20, 16<<20)
			g := newTenantsRig(t, slots, bound, teams, keys...)
			const longestJob = 2 * time.Second
			for i := range people {
				for range 3 {
					g.start(int(pick(10, 40)), call{
						key: fmt.Sprint("job", i), model: models[random.IntN(3)], maxTokens: pick(500, 4096, 131_072), uses: pick(1, 100, 500),
						takes: longestJob / time.Duration(pick(1, 4)), padding: int(pick(0, 100_000)),
					})
				}
			}
			for step := range 300 {
				synctest.Wait()
				if held := g.metric("rhumb_admit_memory_bytes")[0]; held > float64(bound) || g.waitingBodies() > bound {
					t.Fatalf("waiting requests hold %v bytes, and their bodies have %d; the bound is %d", held, g.waitingBodies(), bound)
				}
				if person := step % 30; person < people && g.usedBy(person) < limit/2 {
					g.start(1, call{key: fmt.Sprint("person", person), model: models[random.IntN(3)], maxTokens: pick(100, 4096), uses: 20, takes: time.Second})
				}
				<-time.After(100 * time.Millisecond)
			}
			g.clients.Wait()
			var mayWait time.Duration // for a slot; a person may find the other two ahead, and a job of its own priority
			if slots < 1000 {
				mayWait = 2 * longestJob
			}
			for _, c := range g.calls {
				if strings.HasPrefix(c.key, "person") && (c.response.Code != http.StatusOK || c.waited() > mayWait) {
					t.Errorf("%s got %d %s after waiting %v", c.key, c.response.Code, c.reason(), c.waited())
				}
			}
			isOtherwiseLost := func(c *call) bool {
				isKnown := strings.HasPrefix(c.reason(), "queue-") || strings.HasPrefix(c.reason(), "limit-")
				return c.response.Code != http.StatusOK && (c.response.Code != http.StatusTooManyRequests || !isKnown)
			}
			jobs := g.count(func(c *call) bool { return strings.HasPrefix(c.key, "job") && c.response.Code == http.StatusOK })
			if lost := g.count(isOtherwiseLost); lost > 0 || jobs < 10 {
				t.Errorf("%d of the jobs' requests were served, and %d got neither a response nor a 429", jobs, lost)
			}
			for i := range people {
				if used := g.usedBy(i); used > limit+501 {
					t.Errorf("team %d has used %d of %d", i, used, limit)
				}
			}
			if slices.ContainsFunc(g.limits(), func(k usage.KeyLimits) bool { return k.Waiting != 0 }) || g.metric("rhumb_admit_memory_bytes")[0] != 0 {
				t.Errorf("requests still count as waiting: %+v", g.limits())
			}
		})
	}
}

func (g *tenantsRig) waitingBodies() int64 {
	return g.sum(func(c *call) int64 {
		if c.isWaiting() {
			return int64(c.padding)
		}
		return 0
	})
}

// usedBy returns the tokens of the requests that the pod has started for the team with the given number.
func (g *tenantsRig) usedBy(team int) int64 {
	return g.sum(func(c *call) int64 {
		if c.started.IsZero() || !strings.HasSuffix(c.key, fmt.Sprint(team)) {
			return 0
		}
		return 1 + c.uses
	})
}

func TestQueuedRequestsReserveNothing(t *testing.T) {
	for _, limits := range []quota.Limits{periodLimit(0, 1e5), periodLimit(1, 1e5), periodLimit(2, 1e5), {TokensPerMinute: 1e5}} {
		inVirtualTime(t, func(t *testing.T) {
			g := newTenantsRig(t, 4, 0, research(limits), keyring.Key{ID: "job", Team: "research"}, keyring.Key{ID: "alice", Team: "research"})
			for range 100 {
				g.start(1, call{key: "job", maxTokens: 4096, uses: 10, takes: time.Second})
				synctest.Wait()
			}
			if c := g.send(call{key: "alice", model: "mistral", maxTokens: 4096}); c.response.Code != http.StatusOK || c.waited() > 0 {
				t.Errorf("%+v: an idle model responded with %d after %v", limits, c.response.Code, c.waited())
			}
			if c := g.send(call{key: "alice", maxTokens: 4096}); c.response.Code != http.StatusOK || c.waited() > time.Second {
				t.Errorf("%+v: a busy model responded with %d after %v", limits, c.response.Code, c.waited())
			}
		})
	}
}

func TestJobLeavesRoomInALimitPerMinute(t *testing.T) {
	const limit, minutes = 30_000, 5
	for _, uses := range []int64{200, 2000} {
		inVirtualTime(t, func(t *testing.T) {
			job := keyring.Key{ID: "job0", Team: "research", Class: core.ClassLow}
			g := newTenantsRig(t, 100, 0, research(quota.Limits{TokensPerMinute: limit}), job, keyring.Key{ID: "alice", Team: "research"})
			g.start(900*200/int(uses), call{key: job.ID, maxTokens: 2000, uses: uses, takes: 2 * time.Second})
			for range minutes * 12 {
				<-time.After(5 * time.Second)
				if c := g.send(call{key: "alice", maxTokens: 500, uses: 20}); c.response.Code != http.StatusOK || c.waited() > 0 {
					t.Fatalf("a chat got %d %s after %v", c.response.Code, c.reason(), c.waited())
				}
			}
			if used := g.usedBy(0); used < minutes*limit*2/3 || used > (minutes+1)*limit {
				t.Errorf("with %d tokens a request, the job has used %d in %d minutes", uses, used, minutes)
			}
		})
	}
}

func TestLimitIsExceededByAtMostOneQueuedRequest(t *testing.T) {
	for kind := range 3 {
		for _, slots := range []int{1, 3, 100} {
			inVirtualTime(t, func(t *testing.T) {
				g := newTenantsRig(t, slots, 0, nil, keyring.Key{ID: "job", Limits: periodLimit(kind, 1000)})
				g.start(40, call{key: "job", maxTokens: 200, uses: 149, takes: time.Second})
				g.clients.Wait()
				isRefused := func(c *call) bool {
					isUsedUp := c.reason() == "limit-daily-tokens" || c.reason() == "limit-monthly"
					return c.response.Code == http.StatusTooManyRequests && isUsedUp && c.response.Header().Get("X-Should-Retry") == "false"
				}
				if refused := g.count(isRefused); refused != 33 || g.limits()[0].Refused != 33 {
					t.Errorf("limit %d, %d slots: %d of 40 were refused, want 33; status has %+v", kind, slots, refused, g.limits())
				}
			})
		}
	}
}

func TestTeammatesTakeTurnsAtALimit(t *testing.T) {
	for _, model := range []string{"llama", "mistral"} {
		inVirtualTime(t, func(t *testing.T) {
			g := newTenantsRig(t, 100, 0, research(periodLimit(0, 4000)), keyring.Key{ID: "job", Team: "research"}, keyring.Key{ID: "alice", Team: "research"})
			for range 20 {
				g.clients.Go(func() {
					for range 3 { // each worker sends its next request the moment that it has a response
						g.send(call{key: "job", maxTokens: 4096, uses: 1, takes: 1030 * time.Millisecond})
					}
				})
			}
			synctest.Wait()
			if c := g.send(call{key: "alice", model: model, maxTokens: 4096}); c.response.Code != http.StatusOK || c.waited() > 2060*time.Millisecond {
				t.Errorf("%s responded with %d after %v, want the second turn at the latest", model, c.response.Code, c.waited())
			}
			g.clients.Wait()
		})
	}
}

func TestWaitForALimitIsShownButIsNoDemand(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := newTenantsRig(t, 4, 0, research(periodLimit(0, 4000)), keyring.Key{ID: "job", Team: "research"}, keyring.Key{ID: "other"})
		g.start(1, call{key: "job", model: "mistral", maxTokens: 4096, takes: 4 * time.Minute})
		synctest.Wait()
		g.start(20, call{key: "job", model: "chat", maxTokens: 100})
		<-time.After(3 * time.Minute) // longer than a request waits for its fallback, or for idle pods
		if shown, gauge := g.limits()[0].Waiting, g.metric("rhumb_admit_waiting"); shown != 20 || !slices.Equal(gauge, []float64{20}) {
			t.Errorf("status shows %d waiting requests and the metrics %v, want 20", shown, gauge)
		}
		if c := g.send(call{key: "other"}); c.waited() > 0 || g.local.Queue.WaitingFor(llama) > 0 {
			t.Errorf("another key waited %v, and %d requests count as demand", c.waited(), g.local.Queue.WaitingFor(llama))
		}
		c := g.send(call{key: "job", model: "chat", maxTokens: 100, headers: []string{"Rhumb-Max-Wait", "5"}})
		if c.reason() != "limit-reserved" || c.waited() != 5*time.Second || !strings.Contains(c.response.Body.String(), "the team research") || len(g.local.Queue.Refused()) > 0 {
			t.Errorf("got %s after %v: %s; refused as demand: %v", c.reason(), c.waited(), c.response.Body, g.local.Queue.Refused())
		}
		g.clients.Wait()
		if n := g.count(func(c *call) bool {
			return c.model == "chat" && c.response.Header().Get("Rhumb-Model") == "llama" && c.response.Code == http.StatusOK
		}); n != 20 {
			t.Errorf("the alias's own target served %d of 20", n)
		}
	})
}

func TestWaitForALimitEndsWithItsClientOrKey(t *testing.T) {
	revoke := func(g *tenantsRig) {
		g.policy.Keys, _ = keyring.New(make([]byte, keyring.HashSize), nil) // an empty ring is valid
		g.gateway.SetPolicy(g.policy)
	}
	for want, end := range map[string]func(*tenantsRig){"key-withdrawn": revoke, "client-gone": func(g *tenantsRig) { g.hangUp() }} {
		inVirtualTime(t, func(t *testing.T) {
			g := newTenantsRig(t, 4, 0, research(periodLimit(0, 4000)), keyring.Key{ID: "job", Team: "research"})
			g.start(1, call{key: "job", maxTokens: 4096, takes: 4 * time.Minute})
			synctest.Wait()
			if c := g.send(call{key: "job", model: "invented"}); c.reason() != "unknown-model" || c.waited() > 0 {
				t.Errorf("an unknown model got %s after %v", c.reason(), c.waited())
			}
			time.AfterFunc(1050*time.Millisecond, func() { end(g) })
			if c := g.send(call{key: "job"}); c.reason() != want || c.waited() > 1100*time.Millisecond || g.limits()[0].Waiting != 0 {
				t.Errorf("got %s after %v, want %s; status has %+v", c.reason(), c.waited(), want, g.limits())
			}
		})
	}
}

func TestQueueCountsAllThatARequestHolds(t *testing.T) {
	const size, n = 200_000, 40
	list := func(item string) string { return strings.Repeat(item+",", size/(len(item)+1)) + item }
	for name, c := range map[string]call{
		"plain":         {padding: size},
		"alias":         {padding: size, model: "chat"},
		"stream":        {extra: `,"stream":true,"stop":[` + list(`"`+strings.Repeat("x", 1000)+`"`) + `]`},
		"alias, stream": {padding: size, model: "chat", extra: `,"stream":true`},
		"header":        {headers: []string{"Baggage", strings.Repeat("x", 60_000)}},
	} {
		for _, limits := range []quota.Limits{{}, periodLimit(0, 10)} {
			inVirtualTime(t, func(t *testing.T) {
				g := newTenantsRig(t, 1, 0, nil, keyring.Key{ID: "job", Limits: limits})
				g.start(1, call{key: "job", maxTokens: 100, takes: time.Hour})
				live := func() int64 {
					synctest.Wait()
					var stats runtime.MemStats
					runtime.GC()
					runtime.GC() // empties the pools
					runtime.ReadMemStats(&stats)
					return int64(stats.HeapAlloc)
				}
				before := live()
				c.key = "job"
				g.start(n, c)
				held, counted := live()-before, int64(g.metric("rhumb_admit_memory_bytes")[0])
				if waiting := g.count((*call).isWaiting); waiting != n || held > counted || counted > 2*held+n*64<<10 {
					t.Errorf("%s, %+v: %d waiting requests hold %d bytes each, and %d are counted", name, limits, waiting, held/n, counted/n)
				}
			})
		}
	}
}
