package agent

import (
	"net/http"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

func TestStatusHasIndicators(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us := m.start(m.options("us-east", "llama"))
	o, pods := m.options("eu-west", "mistral")
	o.Gossip.Seeds = nil
	eu := m.start(o, pods)
	status := func(s *site) *regions.Status { return new(s.Status()) }

	m.sends(us, spillRowFrom("us-east", "mistral", eu.target(8)))
	stream, err := us.open("mistral", "s", 10_000)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := status(us).Spills, []regions.Spill{{Model: "mistral", To: "eu-west", InFlight: 1}}; !slices.Equal(got, want) {
		t.Errorf("spillover %v, want %v", got, want)
	}
	_ = stream.res.Body.Close()
	regionstest.Eventually(t, testTimeout, func() bool { return len(status(us).Spills) == 0 }, "the spillover ends")

	for _, p := range us.pods {
		p.Crash()
	}
	res, _, err := us.do(http.MethodPost, us.url("/v2/models/llama/generate"), unaryPrompt("q", 3), "Rhumb-Max-Wait", "0.05")
	if err != nil || res.StatusCode < http.StatusInternalServerError {
		t.Fatalf("without pods: %v, %v", res, err)
	}
	regionstest.Eventually(t, testTimeout, func() bool { return status(us).Model("llama").Failures == 1 }, "the failed request is counted once")
}
