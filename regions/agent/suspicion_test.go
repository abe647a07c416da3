package agent

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// TestRegionIsLeftAndRegained breaks the pods of one region, which keep passing their probes, while a single client
// sends a request every second.
func TestRegionIsLeftAndRegained(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for name, c := range map[string]struct {
		breakPod func(*tritontest.Pod)
		failing  core.Permille
		// unproven is the time in which requests reach the broken pods and must wait there, as for a long prompt.
		unproven time.Duration
	}{
		"errors":       {func(p *tritontest.Pod) { p.DeadRate(1000) }, core.Whole, 0},
		"dead backend": {func(p *tritontest.Pod) { p.Zombie("llama", tritontest.Failing) }, core.Whole, 0},
		"stall":        {func(p *tritontest.Pod) { p.Zombie("llama", tritontest.Hanging) }, evict.SilentShare, 9 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				eu, us := m.start(m.options("eu-west", "llama")), m.start(m.options("us-east", "llama"))
				// requestsFor returns the region that served the last request.
				requestsFor := func(d time.Duration) (region string) {
					for end := time.Now().Add(d); time.Now().Before(end); <-time.After(time.Second) {
						eu.spill.Heard(time.Now(), spillRowFrom("eu-west", "llama", us.target(8)))
						began := time.Now()
						res, text, err := eu.do(http.MethodPost, eu.url("/v2/models/llama/generate_stream"), prompt("q", 3))
						if err != nil || res.StatusCode != http.StatusOK || time.Since(began) > 8*time.Second {
							m.t.Fatalf("after %s: %v %s %v", time.Since(began), res, text, err)
						}
						region = res.Header.Get(proxy.RegionHeader)
					}
					return region
				}
				check := func(when, region string, failing core.Permille, d time.Duration) {
					m.t.Helper()
					if got, reported := requestsFor(d), m.region("eu-west").Model("llama").Failing; got != region || reported != failing {
						m.t.Fatalf("%s: served by %s, and failing is %d; want %s and %d", when, got, reported, region, failing)
					}
				}
				check("at first", "eu-west", 0, 10*time.Second)
				for _, p := range eu.pods {
					c.breakPod(p)
				}
				var waiting sync.WaitGroup
				for end := time.Now().Add(c.unproven); time.Now().Before(end); <-time.After(time.Second) {
					waiting.Go(func() {
						res, text, err := eu.do(http.MethodPost, eu.url("/v2/models/llama/generate_stream"), prompt("q", 3))
						if err != nil || res.StatusCode != http.StatusOK {
							m.t.Errorf("a request that waited for the repair got %v %s %v", res, text, err)
						}
					})
				}
				check("while broken", "us-east", c.failing, 20*time.Second-c.unproven)
				for _, p := range eu.pods {
					p.Heal()
				}
				check("after the repair", "eu-west", 0, 40*time.Second)
				waiting.Wait()
			})
		})
	}
}
