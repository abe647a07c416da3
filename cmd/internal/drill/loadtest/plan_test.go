package loadtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func twoRegions() *adminapi.Overview {
	models := []adminapi.Model{{Name: "big", Pods: 1, Caches: &adminapi.Caches{ContextTokens: 9000}}, {Name: "legal", Follows: "big"}}
	return &adminapi.Overview{Aliases: map[string]string{"chat": "big"}, Regions: []adminapi.Region{
		{ID: "eu", Models: models, Endpoints: []string{"https://eu.example.com"}, Addresses: []adminapi.Address{
			{Endpoint: "https://eu.example.com", Address: "192.0.2.1", State: "up"}, {Endpoint: "https://eu.example.com", Address: "192.0.2.2", State: "down"},
		}},
		{ID: "us", Models: models, Endpoints: []string{"https://us.example.com"}},
		{ID: "lost", Models: models, Stale: true},
	}}
}

func TestPlanFindsThePodsOfAnyName(t *testing.T) {
	for _, name := range []string{"big", "chat", "legal"} {
		p, err := NewPlan(Options{Model: name}, twoRegions(), "")
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(p.served, p.gateways)
		if want := "big[{eu https://eu.example.com [192.0.2.1]} {us https://us.example.com []}]"; got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestPlanRefuses(t *testing.T) {
	for want, o := range map[string]Options{
		"no pod serves `small`":       {Model: "small"},
		"choose from `eu` and `us`":   {Model: "big", Regions: []string{"lost"}},
		"evict users' conversations":  {Model: "big", Requests: Requests{Prompt: 20_000, Cached: 1000}},
		"write the gateway's address": {Model: "big", URL: "eu.example.com"},
	} {
		if _, err := NewPlan(o, twoRegions(), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestALoneGatewayIsReachedLikeItsAdminAPI(t *testing.T) {
	for _, c := range [][3]string{
		{"127.0.0.1:8488", "http://127.0.0.1:8400", "http://127.0.0.1:8400"},
		{"127.0.0.1:8488", "http://[::]:8400", "http://127.0.0.1:8400"},
		{"https://gw.example.com:8488", "https://0.0.0.0:443", "https://gw.example.com:443"},
		{"https://gw.example.com:8488", "http://127.0.0.1:8400", ""},
		{"127.0.0.1:8488", "", ""},
	} {
		if got := reachedLike(c[0], c[1]); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}

func TestPathFollowsTheBody(t *testing.T) {
	for body, want := range map[string]string{
		`{"inputs": []}`: "/v2/models/a%2Fb/infer", `{"text_input": ""}`: "/v2/models/a%2Fb/generate", `{"input": ""}`: "/v1/embeddings",
	} {
		if got := PathFor("a/b", []byte(body)); got != want {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
}

func TestTheKeyIsNarrowExpiresAndIsRevokedAfterAnInterrupt(t *testing.T) {
	s := &fleetstore.Store{Lone: &fleetstore.Lone{File: changefile.File{Dir: t.TempDir()}, Confirm: func() (bool, error) { return true, nil }}}
	p, err := NewPlan(Options{Model: "big", Regions: []string{"eu"}}, twoRegions(), "")
	if err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err = p.WithKey(ctx, s, func(string) error {
		keys, err := s.Keys(ctx, time.Now().Add(keyLifetime+time.Second))
		if err != nil || len(keys) != 1 || fmt.Sprint(keys[0].State, keys[0].Models, keys[0].Regions, keys[0].Providers, keys[0].Priority) != "expired[big] [eu] []normal" {
			t.Errorf("a minute after a kill, the keys would be %+v, %v", keys, err)
		}
		interrupt()
		return ctx.Err()
	})
	if keys, listErr := s.Keys(t.Context(), time.Now()); !errors.Is(err, context.Canceled) || listErr != nil || len(keys) != 1 || keys[0].State != "revoked" {
		t.Errorf("got %v, and the keys %v, %v", err, keys, listErr)
	}
}

func TestAnOwnKeyMustBeKnownToHaveNoProvider(t *testing.T) {
	keys := map[string]string{"Bearer plain": `{"id": "a"}`, "Bearer paid": `{"id": "b", "providers": ["openai"]}`}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, keys[r.Header.Get("Authorization")])
	}))
	defer server.Close()
	p := &Plan{gateways: []gateway{{url: server.URL}}}
	for token, want := range map[string]string{"plain": "<nil>", "paid": "hosted provider `openai`", "unknown": "does not describe"} {
		if got := fmt.Sprint(p.CheckKey(t.Context(), &Environment{}, token)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", token, got, want)
		}
	}
}

func TestAnEarlyInterruptBlamesNoGateway(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	clients := newCrowd(&Plan{gateways: []gateway{{url: "http://127.0.0.1:1"}}}, &Environment{})
	defer clients.close()
	if _, err := clients.tryEach(ctx); !errors.Is(err, errInterrupted) {
		t.Errorf("got %v", err)
	}
}

func TestThroughputIsALowerBoundIfAPodRestarts(t *testing.T) {
	a, b, c := podID{"eu", "a"}, podID{"us", "b"}, podID{"us", "c"}
	w := window{
		first: podCounts{time.Unix(0, 0), map[podID]uint64{a: 100, b: 100, c: 100}},
		last:  podCounts{time.Unix(10, 0), map[podID]uint64{a: 150, b: 130, c: 5}},
	}
	for region, want := range map[string]string{"eu": "5 true", "us": "3 false"} {
		if got := fmt.Sprint(w.rate(region)); got != want {
			t.Errorf("%s: got %s, want %s", region, got, want)
		}
	}
}
