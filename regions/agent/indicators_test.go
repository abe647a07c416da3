package agent

import (
	"net/http"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// startMistralFor starts a region with mistral, to which us forwards that model's requests.
func startMistralFor(m *members, us *site) *site {
	eu := m.start(m.options("eu-west", "mistral"))
	rhumbtest.Eventually(m.t, testTimeout, func() bool {
		return us.namesUnder(us.access.Load()).Model("mistral") != nil
	}, "the other region's listing has arrived")
	m.sends(us, spillRowFrom("us-east", "mistral", eu.target(8)))
	return eu
}

func TestStatusHasIndicators(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us := m.start(m.options("us-east", "llama"))
	eu := startMistralFor(m, us)
	status := func(s *site) *core.Status { return new(s.Status()) }

	stream, err := us.open("mistral", "s", 10_000)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := status(us).Spills, []core.Spill{{Model: "mistral", To: "eu-west", InFlight: 1}}; !slices.Equal(got, want) {
		t.Errorf("spillover %v, want %v", got, want)
	}
	_ = stream.res.Body.Close()
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(status(us).Spills) == 0 }, "the spillover ends")

	for _, p := range us.pods {
		p.Crash()
	}
	res, _, err := us.do(http.MethodPost, us.url("/v2/models/llama/generate"), unaryPrompt("q", 3), "Rhumb-Max-Wait", "0.05")
	if err != nil || res.StatusCode < http.StatusInternalServerError {
		t.Fatalf("without pods: %v, %v", res, err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return status(us).Model("llama").Failures == 1 }, "the failed request is counted once")

	for _, p := range eu.pods {
		p.Crash()
	}
	for _, model := range []string{"made-up", "mistral"} {
		res, _, err = us.do(http.MethodPost, us.url("/v2/models/"+model+"/generate"), unaryPrompt("q", 3), "Rhumb-Max-Wait", "0.05")
		if err != nil || res.StatusCode == http.StatusOK {
			t.Fatalf("%s without pods: %v, %v", model, res, err)
		}
	}
	want := []core.ModelStatus{{Name: "mistral", Arrivals: 2, Failures: 1}}
	rhumbtest.Eventually(t, testTimeout, func() bool { return slices.Equal(status(us).Forwarded, want) },
		"the requests for another region's model count where they arrived")
}

func TestARequestThatFallsBackCountsOnce(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("us-east", "llama")
	o.Routes = []names.Route{alias("chat", "mistral", "llama")}
	us := m.start(o, pods)
	eu := startMistralFor(m, us)
	for _, p := range eu.pods {
		p.Crash()
	}
	res, _, err := us.do(http.MethodPost, us.url("/v2/models/chat/generate"), unaryPrompt("q", 3), "Rhumb-Max-Wait", "0.2")
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("got %v, %v", res, err)
	}
	s := us.Status()
	if want := []core.ModelStatus{{Name: "mistral", Arrivals: 1, SpilledIn: 1, Failures: 1, SpilledInFailures: 1}}; !slices.Equal(s.Forwarded, want) {
		t.Errorf("the first model has %+v", s.Forwarded)
	}
	if got := s.Model("llama"); got.Arrivals != 1 || got.SpilledIn != 0 || got.Failures != 0 {
		t.Errorf("the fallback has %+v", got)
	}
}

func TestRefusalsByAKeysRateAreCounted(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("us-east", "llama")
	o.Keys = ringWith(t, keyring.Key{ID: "slow", Rate: 0.001, Burst: 1})
	s := m.start(o, pods)
	for range 3 {
		if _, _, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("q", 1), "X-Api-Key", tokenOf("slow")); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := s.keyLimits(usage.Filter{Limit: 9}).(usage.Limits); len(got.Keys) != 1 || got.Keys[0].Refused != 2 {
		t.Errorf("got %+v", got)
	}
}
