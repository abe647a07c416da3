package agent

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// noticed is how long the fleet may take to notice that a pod has died or returned.
const noticed = 10 * time.Second

// rollout is a region with one pod for each of its models, and the route "chat".
type rollout struct {
	*site
	o   Options
	pod map[string]*tritontest.Pod
}

// weights returns the route "chat" over the models "old" and "new", and over "idle" with no weight.
func weights(old, canary int) []names.Route {
	return []names.Route{{Name: "chat", Targets: []names.Target{{Model: "old", Weight: old}, {Model: "new", Weight: canary}, {Model: "idle"}}}}
}

func (m *members) startRollout(id core.RegionID, routes []names.Route, change func(*Options), models ...string) *rollout {
	m.t.Helper()
	m.count = 0
	o, _ := m.options(id, models...)
	m.count = 1
	r := &rollout{pod: map[string]*tritontest.Pod{}}
	var specs []core.Pod
	for _, model := range models {
		pods, found := m.pods(id+core.RegionID("-"+model), model)
		r.pod[model], specs = pods[0], append(specs, found...)
	}
	setPods(m.t, &o, specs)
	o.resumes(m.t)
	o.Routes = routes
	o.Keys = ringWith(m.t, keyring.Key{ID: "all"}, keyring.Key{ID: "canary", Models: []core.ModelName{"new"}},
		keyring.Key{ID: "home", Regions: []core.RegionID{"eu-west"}}, keyring.Key{ID: "paying", Team: "research"})
	if change != nil {
		change(&o)
	}
	r.site, r.o = m.start(o, nil), o
	r.client.Transport.(*http.Transport).DisableKeepAlives = true // a wait may end just as the gateway closes an idle connection
	<-time.After(noticed)
	return r
}

func alone(o *Options) { o.Standalone = true }

func (r *rollout) setRoutes(routes []names.Route) {
	r.t.Helper()
	r.o.Routes = routes
	if err := r.Reload(r.o); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rollout) kill(model string) {
	r.pod[model].Crash()
	<-time.After(noticed)
}

// ask returns the model that has served a request for "chat", or else the status.
func (r *rollout) ask(key, path, body string, headers ...string) string {
	res, text, err := r.do(http.MethodPost, r.url(path), body, append(headers, "X-Api-Key", tokenOf(key))...)
	switch {
	case err != nil:
		return err.Error()
	case res.StatusCode != http.StatusOK:
		return fmt.Sprint(res.StatusCode)
	case !strings.Contains(text, `"`+res.Header.Get("Rhumb-Model")+`"`):
		return "another model than the header names: " + text
	}
	return res.Header.Get("Rhumb-Model")
}

// chat sends a later turn of the conversation with the given number.
func (r *rollout) chat(key string, number int, headers ...string) string {
	return r.ask(key, "/v1/chat/completions", fmt.Sprintf(`{"model":"chat","max_tokens":2,"messages":[{"role":"user","content":"q%d"},`+
		`{"role":"assistant","content":"a"},{"role":"user","content":"more"}]}`, number), headers...)
}

// chats returns who has served each of 20 conversations.
func (r *rollout) chats(key string) string {
	served := make([]string, 20)
	for i := range served {
		served[i] = r.chat(key, i)
	}
	return strings.Join(served, " ")
}

func (r *rollout) wantOnly(model, key, when string) {
	r.t.Helper()
	began := time.Now()
	if got := r.chats(key); strings.Count(got, model) != 20 || time.Since(began) > time.Second {
		r.t.Errorf("%s, the key %s was served by %s in %v; want only %s, at once", when, key, got, time.Since(began), model)
	}
}

// eachAPI has a request for "chat" in each API. Each returns the model that has served it.
var eachAPI = map[string]func(*rollout) string{
	"OpenAI": func(r *rollout) string { return r.chat("all", 0) },
	"Triton": func(r *rollout) string { return r.ask("all", "/v2/models/chat/generate", unaryPrompt("", 2)) },
	"Triton stream": func(r *rollout) string {
		return r.ask("all", "/v2/models/chat/generate_stream", prompt("", 2))
	},
	"gRPC stream": func(r *rollout) string { return modelOfReply(r.streamAs(tokenOf("all"))) },
}

func modelOfReply(c grpcStream) string {
	_ = c.Send(streamRequest("chat", "", "hi", 1)) // Recv has the error
	var res *pb.ModelStreamInferResponse
	for textOf(res) == "" {
		var err error
		if res, err = c.Recv(); err != nil || res.GetErrorMessage() != "" {
			return fmt.Sprint(res, err)
		}
	}
	return res.GetInferResponse().GetModelName()
}

// wantAfter starts requests, applies a change a little later, and expects a model to serve them all soon after that.
func (r *rollout) wantAfter(change func(), model string, requests map[string]func(*rollout) string) {
	var clients sync.WaitGroup
	due := time.Now().Add(5 * time.Second)
	for name, request := range requests {
		clients.Go(func() {
			if got := request(r); got != model || time.Now().Before(due) || time.Since(due) > 4*time.Second {
				r.t.Errorf("%s: served by %s %v after the change, want %s", name, got, time.Since(due), model)
			}
		})
	}
	<-time.After(time.Until(due))
	change()
	clients.Wait()
}

// fill takes all slots of a model until the test ends.
func (r *rollout) fill(model core.ModelName) {
	req := core.Query{Request: core.Request{Model: model}}
	for l, _ := r.pool.Claim(time.Now(), req); l != nil; l, _ = r.pool.Claim(time.Now(), req) {
		r.t.Cleanup(func() { l.Done(time.Now(), core.Outcome{End: core.EndClientGone}) })
	}
}

func (r *rollout) wantDemand(model string, want bool) {
	r.t.Helper()
	<-time.After(time.Second)
	if got := demands(r.t, r.opts.Registry)[model]; (got >= 1) != want {
		r.t.Errorf("%s has a demand of %v for %s", r.opts.Region, got, model)
	}
}

func TestDeadTargetLosesItsShareUntilItReturns(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		r := m.startRollout("eu-west", weights(1, 1), alone, "old", "new", "idle")
		before := r.chats("all")
		if n := strings.Count(before, "new"); n < 5 || n > 15 {
			m.t.Fatalf("an even split gave %s", before)
		}
		r.pod["new"].NotReady("new", true)
		<-time.After(noticed)
		r.wantDemand("new", false)
		r.wantOnly("old", "all", "without the canary")
		r.wantDemand("new", true)
		if got := r.chat("canary", 0, "Rhumb-Max-Wait", "2"); got != "503" {
			m.t.Errorf("a key that lists only the dead target got %s", got)
		}
		billed := map[string]int64{}
		for _, row := range r.usageRows() {
			if row.Output > 0 {
				billed[row.Model] += row.Output / 2
			}
		}
		if n := int64(strings.Count(before, "new")); !maps.Equal(billed, map[string]int64{"old": 40 - n, "new": n}) || r.proxy.Failures()["new"] != 1 {
			m.t.Errorf("billed %v after %d requests to the canary; failures: %v", billed, n, r.proxy.Failures())
		}

		r.pod["new"].Heal()
		<-time.After(time.Minute)
		if after := r.chats("all"); after != before {
			m.t.Errorf("the conversations went to\n%s, and after the canary's return to\n%s", before, after)
		}
	})
}

func TestEveryAPIPassesOverADeadTarget(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		r := m.startRollout("eu-west", weights(1, 1<<30), alone, "old", "new", "idle")
		open := r.streamAs(tokenOf("all"))
		if got := modelOfReply(open); got != "new" {
			m.t.Fatalf("a stream began with %s", got)
		}
		r.kill("new")
		requests := maps.Clone(eachAPI)
		requests["open gRPC stream"] = func(*rollout) string { return modelOfReply(open) }
		for name, request := range requests {
			for range 2 {
				if began, got := time.Now(), request(r); got != "old" || time.Since(began) > 100*time.Millisecond {
					m.t.Errorf("%s: served by %s after %v", name, got, time.Since(began))
				}
			}
		}
		_ = open.CloseSend()
		if _, told, err := readToEnd(open); told != "" || !errors.Is(err, io.EOF) {
			m.t.Errorf("the stream ended with %q, %v", told, err)
		}
		if res, _, err := r.do(http.MethodGet, r.url("/v2/models/chat/ready"), "", "X-Api-Key", tokenOf("all")); err != nil || res.StatusCode != http.StatusOK {
			m.t.Errorf("the route is not ready: %v, %v", res, err)
		}
	})
}

func TestWaitingRequestsChangeTheirTarget(t *testing.T) {
	full := func(r *rollout) { r.fill("new") }
	dead := func(r *rollout) { r.kill("new") }
	rollBack := func(r *rollout) { r.setRoutes(weights(1, 0)) }
	for name, c := range map[string]struct {
		routes         []names.Route
		before, change func(*rollout)
	}{
		"a full target dies":           {weights(1, 1<<30), full, func(r *rollout) { r.pod["new"].Crash() }},
		"a full target is rolled back": {weights(1, 1<<30), full, rollBack},
		"a dead target is rolled back": {weights(0, 1), dead, rollBack},
		"an alias is changed": {[]names.Route{alias("chat", "new", "")}, dead, func(r *rollout) {
			r.setRoutes([]names.Route{alias("chat", "old", "")})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				r := m.startRollout("eu-west", c.routes, alone, "old", "new", "idle")
				c.before(r)
				r.wantAfter(func() { c.change(r) }, "old", eachAPI)
				if failures := r.proxy.Failures(); len(failures) > 0 {
					m.t.Errorf("counted the failures %v", failures)
				}
			})
		})
	}
}

func TestTargetDiesBeforeTheFirstOutput(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		r := m.startRollout("eu-west", weights(1, 1<<30), alone, "old", "new", "idle")
		r.pod["new"].Hang(true)
		requests := map[string]func(*rollout) string{"Triton": eachAPI["Triton"], "Triton stream": eachAPI["Triton stream"]}
		for i := range podSlots - len(requests) { // more than the retry budget allows
			requests[fmt.Sprint("chat ", i)] = func(r *rollout) string { return r.chat("all", i) }
		}
		var clients sync.WaitGroup
		for name, request := range requests {
			clients.Go(func() {
				if began, got := time.Now(), request(r); got != "old" || time.Since(began) > 3*time.Second {
					m.t.Errorf("%s: served by %s after %v", name, got, time.Since(began))
				}
			})
		}
		<-time.After(200 * time.Millisecond)
		r.pod["new"].Crash()
		clients.Wait()
	})
}

func TestTargetInAnotherRegion(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		us := m.startRollout("us-east", weights(1, 1<<30), nil, "new")
		eu := m.startRollout("eu-west", weights(1, 1<<30), nil, "old", "new")
		ap := m.startRollout("ap-south", weights(1, 1<<30), nil, "old")
		wantAlias := func(model core.ModelName) {
			m.t.Helper()
			if got := m.region("eu-west").Model("chat").AliasOf; got != model {
				m.t.Errorf("directors judge the route by %s, want %s", got, model)
			}
		}
		eu.kill("new")
		eu.wantOnly("new", "all", "while another region has the canary")
		eu.wantOnly("old", "home", "while another region has the canary")
		wantAlias("new")

		us.kill("new")
		wantAlias("old")
		us.wantDemand("new", false)
		eu.wantDemand("new", false)
		ap.wantOnly("old", "all", "without the canary")
		<-time.After(time.Second)
		if here, there := demands(m.t, eu.opts.Registry)["new"], demands(m.t, us.opts.Registry)["new"]; here+there < 1 {
			m.t.Error("no region that lists the canary has demand for it")
		}
		us.wantOnly("old", "all", "in a region with no live target")

		ap.setRoutes(weights(0, 1))
		requests := map[string]func(*rollout) string{"OpenAI": eachAPI["OpenAI"], "Triton stream": eachAPI["Triton stream"]}
		ap.wantAfter(func() { ap.setRoutes(weights(1, 0)) }, "old", requests) // they wait in another region
		if failures := ap.proxy.Failures(); len(failures) > 0 {
			m.t.Errorf("counted the failures %v", failures)
		}
	})
}

func TestBudgetHoldsWhenTheTargetChanges(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.change(budget.PriceKind, "new", budget.Price{Output: 1})
		m.change(budget.TeamKind, "research", teamWith(3))
		r := m.startRollout("eu-west", weights(1, 1<<30), nil, "old", "new")
		r.kill("new")
		if got := r.chat("paying", 0, "Rhumb-Max-Wait", "2"); got != "503" {
			m.t.Errorf("while the other target had no price, a request got %s", got)
		}
		m.change(budget.PriceKind, "old", unitPerToken)
		r.setRoutes(weights(0, 1))
		<-time.After(noticed)
		var clients sync.WaitGroup
		served := make([]string, 6)
		for i := range served {
			clients.Go(func() { served[i] = r.chat("paying", i, "Rhumb-Max-Wait", "20") })
		}
		<-time.After(5 * time.Second)
		r.setRoutes(weights(1, 0))
		clients.Wait()
		if got := strings.Join(served, " "); strings.Count(got, "old") != 2 {
			m.t.Errorf("a budget of 3 let requests that cost 2 be served by %s, want two by old", got)
		}
		expectCost("two requests at the price of their new target", 4, r.site)
	})
}

func TestHostedTargetIsUpWhileItsProviderIs(t *testing.T) {
	t.Parallel()
	var isBroken atomic.Bool
	s := startHosted(t, func(w http.ResponseWriter, _ *http.Request) {
		if isBroken.Load() {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, _ = io.WriteString(w, hostedChunk+"data: [DONE]\n\n")
	})
	policy := s.access.Load().policy
	policy.Routes = []names.Route{{Name: "chat", Targets: []names.Target{{Model: "llama", Weight: 1}, {Model: "hosted-only", Weight: 1 << 30}}}}
	s.gateway.SetPolicy(policy)
	want := func(key, want string) {
		t.Helper()
		if got, body := s.ask(key, "20s"); !strings.HasPrefix(got, want) {
			t.Errorf("the key %s got %s %s, want %s", key, got, body, want)
		}
	}
	want("paid", "200 acme")
	want("free", "200 eu-west")
	isBroken.Store(true)
	want("paid", "200 eu-west")
}
