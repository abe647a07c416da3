package proxy_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

const mistral = core.ModelName("mistral")

// tenantsRig is a gateway with keys, a proxy with the default queue, and one pod that has llama and mistral. The alias "chat"
// leads to llama, and then to mistral. A token costs one unit.
type tenantsRig struct {
	*rig
	gateway *gateway.Gateway
	policy  gateway.Policy
	tokens  map[string]string // by key
	clients sync.WaitGroup
	ctx     context.Context //nolint:containedctx // of all clients
	hangUp  context.CancelFunc

	mu    sync.Mutex
	calls []*call
}

// call is a request, what its pod does with it, and how it went.
type call struct {
	key, model      string
	maxTokens, uses int64
	padding         int // bytes of the body that the model does not read
	takes           time.Duration
	extra           string // further members of the body
	headers         []string

	// The rig's lock guards the rest.
	sent, started, ended time.Time
	response             *httptest.ResponseRecorder
}

func (c *call) waited() time.Duration { return cmp.Or(c.started, c.ended).Sub(c.sent) }
func (c *call) isWaiting() bool       { return c.started.IsZero() && c.ended.IsZero() }
func (c *call) reason() string        { return c.response.Header().Get(proxy.ReasonHeader) }

func newTenantsRig(t *testing.T, slots int, memory int64, teams map[string]budget.Team, keys ...keyring.Key) *tenantsRig {
	t.Helper()
	g := &tenantsRig{tokens: map[string]string{}}
	g.ctx, g.hangUp = context.WithCancel(context.Background())
	addr := netip.MustParseAddrPort(startPod(t, g.servePod))
	g.rig = newRig(t, func(o *options) {
		o.Admit = admit.DefaultOptions()
		o.Admit.Registry, o.Admit.Memory = o.Registry, cmp.Or(memory, o.Admit.Memory)
	})
	models := []core.PodModel{{Name: llama, Slots: slots}, {Name: mistral, Slots: slots}}
	g.pool.SetPods(time.Now(), []core.Pod{{ID: "a", HTTP: addr, OpenAI: addr, Models: models}})
	prices := map[budget.Item]budget.Price{}
	for _, m := range models {
		g.pool.SetChecks(time.Now(), "a", m.Name, verdict.Checks{Finding: verdict.Passing})
		prices[budget.Item{Model: m.Name}] = budget.Price{Input: 1e6 * budget.Unit, Output: 1e6 * budget.Unit}
	}
	pepper := make([]byte, keyring.HashSize)
	for i := range keys {
		var err error
		if g.tokens[keys[i].ID], keys[i], err = keyring.Make(pepper, keys[i]); err != nil {
			t.Fatal(err)
		}
	}
	ring, err := keyring.New(pepper, keys)
	if err != nil {
		t.Fatal(err)
	}
	o := gateway.DefaultOptions(gatewaytest.WithModels(gatewaytest.Through(g.proxy), "here", llama, mistral))
	o.HashPrompts = true
	o.Policy = gateway.Policy{Keys: ring, Book: budget.Book{Teams: teams, Prices: prices}, Routes: []names.Route{
		{Name: "chat", Targets: []names.Target{{Model: llama, Weight: 1}}, Fallback: mistral, FallbackWait: 2 * time.Second},
	}}
	g.gateway, g.policy = gateway.New(o), o.Policy
	t.Cleanup(func() {
		g.hangUp()
		g.clients.Wait()
	})
	return g
}

func (g *tenantsRig) servePod(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	i, _ := strconv.Atoi(r.Header.Get("Test-Call"))
	g.mu.Lock()
	c := g.calls[i]
	c.started = time.Now()
	g.mu.Unlock()
	select {
	case <-time.After(c.takes):
		_, _ = fmt.Fprintf(w, `{"usage":{"prompt_tokens":1,"completion_tokens":%d}}`, c.uses)
	case <-r.Context().Done():
	}
}

// spaces is an endless run of them, so that a large request takes no memory in its client.
type spaces struct{}

func (spaces) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = ' '
	}
	return len(p), nil
}

// send sends a request, and returns once it has ended.
func (g *tenantsRig) send(c call) *call {
	g.mu.Lock()
	number := len(g.calls)
	c.sent = time.Now()
	g.calls = append(g.calls, &c)
	g.mu.Unlock()
	head := fmt.Sprintf(`{"model":%q,"max_tokens":%d%s,"prompt":"hi"`, cmp.Or(c.model, string(llama)), c.maxTokens, c.extra)
	body := io.MultiReader(strings.NewReader(head), io.LimitReader(spaces{}, int64(c.padding)), strings.NewReader("}"))
	r, w := httptest.NewRequestWithContext(g.ctx, http.MethodPost, "/v1/completions", body), httptest.NewRecorder()
	r.ContentLength = int64(len(head) + c.padding + 1)
	r.Header.Set("X-Api-Key", g.tokens[c.key])
	r.Header.Set("Test-Call", strconv.Itoa(number))
	for i := 0; i < len(c.headers); i += 2 {
		r.Header.Set(c.headers[i], strings.Clone(c.headers[i+1]))
	}
	g.gateway.ServeHTTP(w, r)
	g.mu.Lock()
	defer g.mu.Unlock()
	c.ended, c.response = time.Now(), w
	return &c
}

// start sends a request n times without waiting for the responses.
func (g *tenantsRig) start(n int, c call) {
	for range n {
		g.clients.Go(func() { g.send(c) })
	}
}

// sum adds up a value of all requests so far.
func (g *tenantsRig) sum(of func(*call) int64) (sum int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.calls {
		sum += of(c)
	}
	return sum
}

func (g *tenantsRig) count(is func(*call) bool) int64 {
	return g.sum(func(c *call) int64 {
		if is(c) {
			return 1
		}
		return 0
	})
}

// limits returns the state of all teams and keys, as rhumb status limits shows it.
func (g *tenantsRig) limits() []usage.KeyLimits {
	all := usage.Filter{Limit: 100}
	return append(g.gateway.TeamLimits(all), g.gateway.Limits(all, nil)...)
}
