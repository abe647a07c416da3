package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	validator "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// specClient sends requests to a director and validates both bodies against the OpenAPI document that it serves.
type specClient struct {
	t        *testing.T
	base     string
	compiler *validator.Compiler
	called   map[string]bool // by pattern
}

func newSpecClient(t *testing.T, base string) *specClient {
	_, text := get(t, base+"/api/v1/openapi.json")
	document, err := validator.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	// The document lets later versions add fields, but this version must send none that it does not describe.
	for _, schema := range document.(object)["components"].(object)["schemas"].(object) {
		schema.(object)["additionalProperties"] = false
	}
	c := &specClient{t: t, base: base, compiler: validator.NewCompiler(), called: map[string]bool{}}
	c.compiler.AssertFormat()
	if err := c.compiler.AddResource("urn:openapi", document); err != nil {
		t.Fatal(err)
	}
	return c
}

// validate checks text against the schema at a JSON pointer.
func (c *specClient) validate(pointer string, text []byte) {
	c.t.Helper()
	schema, err := c.compiler.Compile("urn:openapi#" + pointer)
	if err != nil {
		c.t.Fatal(err)
	}
	value, err := validator.UnmarshalJSON(bytes.NewReader(text))
	if err == nil {
		err = schema.Validate(value)
	}
	if err != nil {
		c.t.Errorf("%s: %v\n%.2000s", pointer, err, text)
	}
}

// call sends a request for a pattern, with id as its path parameter, and returns the response's body. The pattern may
// end in a query string.
func (c *specClient) call(pattern, id string, body any, wantStatus int) []byte {
	c.t.Helper()
	method, target, _ := strings.Cut(pattern, " ")
	route, query, _ := strings.Cut(target, "?")
	at := slices.IndexFunc(operations, func(op operation) bool { return op.pattern == method+" "+route })
	op, values := operations[at], must(url.ParseQuery(query))
	c.called[op.pattern] = true
	for name := range values {
		if !slices.ContainsFunc(op.params, func(p string) bool { return strings.HasPrefix(p, name) }) {
			c.t.Errorf("%s: parameter %s is not described", op.pattern, name)
		}
	}
	const jsonSchema = "/content/application~1json/schema"
	pointer, sent := "/paths/"+url.PathEscape(strings.ReplaceAll(route, "/", "~1"))+"/"+strings.ToLower(method), []byte(nil)
	if body != nil {
		sent = must(json.Marshal(body))
		c.validate(pointer+"/requestBody"+jsonSchema, sent)
	}
	req := must(http.NewRequestWithContext(c.t.Context(), method, c.base+strings.Replace(target, "{id}", id, 1), bytes.NewReader(sent)))
	req.Header.Set("Content-Type", "application/json")
	if !op.public {
		req.Header.Set("Authorization", "Bearer secret")
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer res.Body.Close()
	media, isText := op.response.(mediaType)
	if !isText {
		media = "application/json"
	}
	if res.StatusCode != wantStatus || !strings.HasPrefix(res.Header.Get("Content-Type"), string(media)) {
		c.t.Fatalf("%s: %s, %s: %s", pattern, res.Status, res.Header.Get("Content-Type"), must(io.ReadAll(res.Body)))
	}
	if media == "text/event-stream" {
		lines := bufio.NewReader(res.Body)
		name, data := must(lines.ReadBytes('\n')), must(lines.ReadBytes('\n'))
		c.validate("/components/schemas/Overview", bytes.TrimPrefix(data, []byte("data: ")))
		return name
	}
	text := must(io.ReadAll(res.Body))
	switch {
	case wantStatus != http.StatusOK:
		c.validate("/components/responses/Error"+jsonSchema, text)
	case !isText:
		c.validate(pointer+"/responses/200"+jsonSchema, text)
	}
	return text
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func decode[T any](text []byte) T {
	var v T
	return *must(&v, json.Unmarshal(text, &v))
}

// TestOpenAPIMatchesHandlers calls every route of a director that has regions, an override and history.
func TestOpenAPIMatchesHandlers(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Journal, o.JournalSize, o.Admin.Token = filepath.Join(t.TempDir(), "journal"), 1<<20, "secret"
	o.Demo = func(context.Context, adminapi.DemoAction) error { return nil }
	d := m.director(o)
	llama := serves("llama", 24, 2)
	llama.KV, llama.HasKV, llama.TTFT = 250, true, 80_000
	m.agent("eu-west", dublin, llama).publish(t, func(s *core.Status) { s.Spills = []core.Spill{{Model: "llama", To: "us-east", InFlight: 3}} })
	m.agent("us-east", virginia, serves("llama", 24, 0), serves("mistral", 16, 0))
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Ready() == nil && len(d.Table().Regions) == 2 }, "the director knows both regions")
	c := newSpecClient(t, d.adminURL())
	const ok = http.StatusOK

	alice := must(m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now()))
	weight := override.Override{Do: override.Weight, Region: "eu-west", Weight: 500, Owner: "alice", Reason: "test", At: override.Next(time.Now(), 0), Expires: time.Now().Add(time.Hour)}
	c.call("POST /api/v1/overrides", "", adminapi.SignedOverride{Cert: alice.Cert.DER, Record: must(trust.SignOverride(alice, weight)), Force: true}, ok)
	d.ReloadFailed(errors.New("line 3: unknown key"))
	rhumbtest.Eventually(t, waitLimit, func() bool {
		overview := decode[adminapi.Overview](c.call("GET /api/v1/overview", "", nil, ok))
		history := decode[adminapi.History](c.call("GET /api/v1/history?region=eu-west&model=llama", "", nil, ok))
		if overview.Resilience == nil || len(overview.Overrides) == 0 || len(history.Points) == 0 {
			return false
		}
		got := overview.Regions[0].Models[0]
		return got.TTFT == 80 && *got.KV == 0.25 && slices.Equal(got.Spills, []adminapi.Spill{{Region: "us-east", InFlight: 3}}) &&
			slices.ContainsFunc(overview.Attention, func(f adminapi.Finding) bool { return f.Kind == "config" })
	}, "the overview has all its parts")

	decision := decode[adminapi.Explanation](c.call("GET /api/v1/explain?client=81.2.69.160&model=llama&resolver=true", "", nil, ok))
	rhumbtest.Eventually(t, waitLimit, func() bool {
		res, _ := get(t, d.adminURL()+"/api/v1/decisions/"+decision.ID, "Authorization", "Bearer secret")
		return res.StatusCode == ok
	}, "the decision is journaled")
	c.call("GET /api/v1/decisions/{id}", decision.ID, nil, ok)
	c.call("GET /api/v1/whatif?region=us-east", "", nil, ok)
	c.call("GET /api/v1/whatif?region=mars", "", nil, http.StatusBadRequest)
	c.call("GET /api/v1/history?region=eu-west", "", nil, http.StatusBadRequest)
	c.call("GET /api/v1/peaks?since=2026-12-01T00:00:00Z", "", nil, ok)
	c.call("GET /api/v1/peaks?since=yesterday", "", nil, http.StatusBadRequest)
	c.call("GET /api/v1/history?region=*&model=*", "", nil, ok)
	c.call("GET /api/v1/preflight?drain=us-east&weight=eu-west=100", "", nil, ok)
	c.call("GET /api/v1/zone", "", nil, ok)
	c.call("GET /api/v1/zone/preview?changes="+previewQuery(chatIn("us-east")), "", nil, ok)
	c.call("GET /api/v1/zone/preview?changes=x", "", nil, http.StatusBadRequest)
	c.call("GET /api/v1/shadow", "", nil, http.StatusNotFound) // on success it has the type of /api/v1/answers
	c.call("POST /api/v1/backends/probe", "", backends.Probe{Path: backends.ChatPath}, ok)
	c.call("POST /api/v1/demo", "", adminapi.DemoAction{Action: "heal", Region: "eu-west"}, ok)
	c.call("POST /api/v1/challenges", "", adminapi.ChallengeChange{Name: "_acme-challenge", Value: strings.Repeat("a", 43)}, ok)
	change := changeset.Change{Kind: changeset.Route, Name: "chat", Record: []byte(`{}`)}
	change.Follow(nil, "ns1", time.Now())
	c.call("POST /api/v1/changes", "", must(changeset.Sign(alice, change)), ok)
	c.call("POST /api/v1/changes/restore?last=true", "", must(changeset.Sign(alice, change)), ok)
	c.call("GET /debug/pprof/{id}", "heap", nil, ok)
	c.call("GET /api/v1/changes?kind=route", "", nil, ok)
	c.call("GET /api/v1/usage/preview", "", nil, http.StatusBadRequest)
	c.call("GET /api/v1/usage/preview?correction="+url.QueryEscape(`{"Item":{"Model":"llama"},"Since":"2026-12-01","Made":"2026-12-02"}`), "", nil, ok)
	certPEM, _, err := alice.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	c.call("POST /api/v1/revoked", "", operator.Revocation{List: string(must(m.fleet.Revoke(nil, [][]byte{certPEM}, time.Now())).MarshalPEM())}, ok)
	for _, op := range operations {
		if op.request == nil && !c.called[op.pattern] {
			c.call(op.pattern, "", nil, ok)
		}
	}
	// Forcing a new key disconnects the agents, so this comes last.
	old := decode[[]operator.Key](c.call("GET /api/v1/gossip/keys", "", nil, ok))[0]
	added := decode[operator.Key](c.call("POST /api/v1/gossip/keys", "", operator.Change{}, ok))
	c.call("POST /api/v1/gossip/keys/{id}/use", added.ID, operator.Change{Force: true}, ok)
	c.call("POST /api/v1/gossip/keys/{id}/remove", old.ID, operator.Change{Force: true}, ok)

	for _, pattern := range d.admin.Patterns() {
		if isPage := pattern == "GET /{$}" || strings.HasPrefix(pattern, "GET /assets/"); !isPage && !c.called[pattern] {
			t.Errorf("%s is served but was not called; describe it in operations, in openapi_test.go", pattern)
		}
	}
}

// TestDemoRouteNeedsADemo checks that a real director cannot be told to kill a region.
func TestDemoRouteNeedsADemo(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	if d := m.director(m.options()); slices.Contains(d.admin.Patterns(), "POST /api/v1/demo") || d.overview().Demo {
		t.Error("the director offers the demo's actions")
	}
}
