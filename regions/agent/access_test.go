package agent

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/tenants/issuertest"
)

func alias(name, model, fallback core.ModelName) names.Route {
	return names.Route{Name: name, Targets: []names.Target{{Model: model, Weight: 1}}, Fallback: fallback}
}

// ringOf returns a ring with a key for each ID. tokenOf gives the key's token.
func ringOf(t *testing.T, ids ...string) *keyring.Ring {
	t.Helper()
	var keys []keyring.Key
	for _, id := range ids {
		keys = append(keys, keyring.Key{ID: id})
	}
	return ringWith(t, keys...)
}

func tokenOf(id string) string { return "rhumb_" + id + "_secret" }

// streamAs opens a gRPC stream with a credential.
func (s *site) streamAs(token string) grpcStream {
	s.t.Helper()
	c, err := s.grpcClient(nil).ModelStreamInfer(metadata.AppendToOutgoingContext(s.t.Context(), "authorization", "Bearer "+token))
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

// TestTokenAndAliasThroughSpillover sends the requests of a token that may use only an alias to a region that
// must spill them over: by HTTP, by gRPC and with a redirect ticket.
func TestTokenAndAliasThroughSpillover(t *testing.T) {
	t.Parallel()
	login, m := issuertest.New(t), newMembers(t)
	m.count = 1
	start := func(region core.RegionID, model string) *site {
		o, pods := m.options(region, model)
		o.Keys, o.Routes = ringOf(t), []names.Route{alias("chat", "mistral", "")}
		o.Issuers = []issuer.Issuer{{Name: "corp", URL: login.URL, Audience: issuertest.Audience, Grants: []issuer.Grant{
			{Claim: "groups", Value: "us", Key: keyring.Key{Regions: []core.RegionID{"us-east"}}},
			{Claim: "groups", Value: "ml", Key: keyring.Key{Models: []core.ModelName{"chat"}}},
		}}}
		return m.start(o, pods)
	}
	us, eu := start("us-east", "llama"), start("eu-west", "mistral")
	row := spillRowFrom("us-east", "mistral", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	rhumbtest.Eventually(t, testTimeout, func() bool {
		return us.holdersOf(&core.Query{Request: core.Request{Model: "mistral"}}).IsAble("eu-west")
	}, "the other region's listing has arrived")
	token := login.Token(map[string]any{"groups": "ml"})

	const path = "/v1/completions"
	sealed, err := ticket.Seal([][]byte{us.ticketKey()}, ticket.Scope{Region: "us-east", Method: http.MethodPost, Path: path}, token, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, uri, model, token string
		status                  int
	}{
		{"header", path, "chat", token, 200},
		{"ticket", ticket.Add(path, sealed), "chat", "", 200},
		{"used ticket", ticket.Add(path, sealed), "chat", "", 401},
		{"the alias's model", path, "mistral", token, 403},
		{"no grant", path, "chat", login.Token(nil), 403},
		{"wrong audience", path, "chat", login.Token(map[string]any{"groups": "ml", "aud": "mail"}), 401},
		{"restricted to this region", path, "chat", login.Token(map[string]any{"groups": "us"}), 404},
	} {
		headers := []string{"Rhumb-Max-Wait", "0"}
		if tt.token != "" {
			headers = append(headers, "Authorization", "Bearer "+tt.token)
		}
		res, text, err := us.do(http.MethodPost, us.url(tt.uri), `{"model":"`+tt.model+`","prompt":"hi","max_tokens":1}`, headers...)
		if err != nil || res.StatusCode != tt.status || (res.Header.Get(proxy.RegionHeader) == "eu-west") != (tt.status == 200) {
			t.Errorf("%s: got %s, %v; want status %d", tt.name, text, err, tt.status)
		}
	}
	c := us.streamAs(token)
	if err := errors.Join(c.Send(streamRequest("chat", "q", "hi", 3)), c.CloseSend()); err != nil {
		t.Fatal(err)
	}
	if text, told, err := readToEnd(c); text != expectedText("mistral", "hi", 3) || !errors.Is(err, io.EOF) {
		t.Errorf("gRPC: got %q, %q, %v", text, told, err)
	}

	m.waitForRegion("eu-west", "the alias has its model's pods", func(r *core.Region) bool {
		chat, mistral := r.Model("chat"), r.Model("mistral")
		return chat != nil && chat.Pods.Ready == 1 && chat.PoolID == mistral.PoolID && chat.Arrivals == 0
	})
	if a, b := us.Status().ConfigHash, eu.Status().ConfigHash; a != b || a == new(Options).accessDigest() {
		t.Errorf("the regions report the key sets %x and %x; want equal ones that differ from having no keys", a, b)
	}
}

func TestGRPCFallbackAndRevocation(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 1
	o, pods := m.options("eu-west", "llama")
	o.Keys, o.Routes = ringOf(t, "team"), []names.Route{alias("chat", "absent", "llama")}
	s := m.start(o, pods)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-api-key", tokenOf("team"))
	if res, err := s.grpcClient(nil).ModelMetadata(ctx, &pb.ModelMetadataRequest{Name: "chat"}); res.GetName() != "llama" {
		t.Errorf("ModelMetadata = %v, %v", res, err)
	}
	c := s.streamAs(tokenOf("team"))
	for _, id := range []string{"first", "second"} {
		if err := c.Send(streamRequest("chat", id, "hi", 1)); err != nil {
			t.Fatal(err)
		}
		if res, err := c.Recv(); res.GetInferResponse().GetId() != id || textOf(res) != expectedText("llama", "hi", 1) {
			t.Fatalf("the %s request got %v, %v", id, res, err)
		}
	}
	o.Keys = ringOf(t)
	if err := errors.Join(s.Reload(o), c.Send(streamRequest("chat", "third", "hi", 1))); err != nil {
		t.Fatal(err)
	}
	if text, told, err := readToEnd(c); text != "" || !strings.Contains(told+err.Error(), "revoked") {
		t.Errorf("after the key was revoked: got %q, %q, %v", text, told, err)
	}
}

// TestReloadOfKeysAndRoutesDropsNoStream holds 200 streams open while their key and route are replaced and removed.
func TestReloadOfKeysAndRoutesDropsNoStream(t *testing.T) {
	t.Parallel()
	const streams, tokens = 200, 50
	m := newMembers(t)
	m.count, m.slots = 1, streams
	o, pods := m.options("eu-west", "llama", "mistral")
	o.Keys, o.Routes = ringOf(t, "team"), []names.Route{alias("chat", "llama", "mistral")}
	s := m.start(o, pods)
	pods[0].Slow(100) // until Heal, a stream would take longer than testTimeout
	var wg sync.WaitGroup
	for i := range streams {
		wg.Go(func() {
			_, text, err := s.do(http.MethodPost, s.url("/v2/models/chat/generate_stream"), prompt(fmt.Sprint(i), tokens), "X-Api-Key", tokenOf("team"))
			if err != nil || strings.Count(text, `"model_name":"llama"`) != tokens {
				t.Errorf("stream %d: %s, %v", i, text, err)
			}
		})
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return inFlightOn(pods[0]) == streams }, "all streams are running")
	for i := range 20 {
		o.Keys, o.Routes = ringOf(t, fmt.Sprint("other", i)), []names.Route{alias("chat", "mistral", "")}[:i%2]
		if err := s.Reload(o); err != nil {
			t.Error(err)
		}
		if i == 10 {
			pods[0].Heal()
		}
	}
	wg.Wait()
	for id, want := range map[string]string{"team": "valid API key", "other19": `"model_name":"mistral"`} {
		if _, text, err := s.do(http.MethodPost, s.url("/v2/models/chat/generate"), unaryPrompt("q", 1), "X-Api-Key", tokenOf(id)); !strings.Contains(text, want) {
			t.Errorf("after the reloads, the key %s got %s, %v; want %s", id, text, err, want)
		}
	}
}

func TestRouteStatuses(t *testing.T) {
	up := core.PodCounts{Ready: 1}
	models := []core.ModelStatus{
		{Name: "down", PoolID: 1}, {Name: "new", PoolID: 2, Pods: up}, {Name: "old", PoolID: 3, Pods: up}, {Name: "retired", PoolID: 4},
	}
	routes := []names.Route{
		{Name: "chat", Targets: []names.Target{{Model: "old", Weight: 1}, {Model: "new", Weight: 2}, {Model: "elsewhere", Weight: 3}}},
		alias("absent", "elsewhere", "new"), alias("down", "down", "new"), alias("old", "new", ""), alias("retired", "new", ""),
		alias("stranded", "nowhere", "new"),
		{Name: "survives", Targets: []names.Target{{Model: "down", Weight: 9}, {Model: "new"}, {Model: "old", Weight: 1}}},
		{Name: "travels", Targets: []names.Target{{Model: "retired", Weight: 9}, {Model: "old", Weight: 1}}},
	}
	table := names.Of("eu", listing.Model{Name: "down"}, listing.Model{Name: "new"}, listing.Model{Name: "old"}, listing.Model{Name: "elsewhere"})
	var got []string
	for _, m := range withAliases(table.WithRoutes(routes), &listing.Listing{}, models, &adapterStatuses{}, func(m core.ModelName) bool { return m == "down" }) {
		got = append(got, fmt.Sprint(m.Name, "=", m.PoolID, m.AliasOf))
	}
	if want := "chat=2new down=1 new=2 old=3 retired=2new stranded=2new survives=3old travels=4retired"; strings.Join(got, " ") != want {
		t.Errorf("got the pools %v, want %s", got, want)
	}
}

func TestAudiencesHaveTheirOwnDigest(t *testing.T) {
	with := func(audiences ...string) *Options {
		return &Options{Issuers: []issuer.Issuer{{Name: "corp", Audiences: audiences}}}
	}
	both := with("web", "cli")
	if both.audiencesDigest() == with("web").audiencesDigest() {
		t.Error("a missing audience goes unnoticed")
	}
	if both.audiencesDigest() != with("cli", "web").audiencesDigest() {
		t.Error("the order matters")
	}
	if both.accessDigest() != with().accessDigest() {
		t.Error("the key set differs from that of release 0.3.0")
	}
}
