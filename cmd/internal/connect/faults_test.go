package connect

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func (g *rig) completeAs(prompt string, streamed bool) reply {
	return g.post("any", "/v1/completions", fmt.Sprintf(`{"model":"llama","prompt":%q,"max_tokens":%d,"stream":%t}`, prompt, tokens, streamed))
}

// inBothForms runs f for streamed and for unstreamed requests, each with a new rig.
func inBothForms(t *testing.T, f func(g *rig, streamed bool)) {
	t.Helper()
	for name, streamed := range map[string]bool{"streamed": true, "unstreamed": false} {
		t.Run(name, func(t *testing.T) { withRig(t, func(g *rig) { f(g, streamed) }) })
	}
}

func (s site) isBusy() bool { return s.pod.Stats("llama").InFlight > 0 }

// TestLaterAttemptNoticesASilentRegion lets the first region fail, and then silences the second while it runs the request.
func TestLaterAttemptNoticesASilentRegion(t *testing.T) {
	for name, fail := range map[string]func(site){
		"killed":   func(s site) { s.kill() },
		"silent":   func(s site) { s.drop() },
		"pod dies": func(s site) { s.pod.Crash() },
	} {
		t.Run(name, func(t *testing.T) {
			inBothForms(t, func(g *rig, streamed bool) {
				a, b := g.region("a"), g.region("b")
				g.region("c")
				g.connect()
				var client sync.WaitGroup
				var r reply
				client.Go(func() { r = g.completeAs("hello", streamed) })
				<-time.After(time.Second)
				fail(a)
				rhumbtest.Eventually(g, time.Minute, b.isBusy, "the second region runs the request")
				<-time.After(time.Second)
				b.drop()
				silenced := time.Now()
				client.Wait()
				limit := losses["dropped"].pause + tokens*tokenGap
				if took := time.Since(silenced); r.text != wholeText("llama", "hello") || took > limit {
					g.Errorf("%v after the silence, want at most %v, got %d %q", took, limit, r.status, r.body)
				}
			})
		})
	}
}

// TestRegionsThatCannotServeArePassedOver leaves only the third region, which is used even if it is drained.
func TestRegionsThatCannotServeArePassedOver(t *testing.T) {
	for name, fail := range map[string]func(site){
		"no pod": func(s site) { s.pod.Crash() },
		"errors": func(s site) { s.pod.ErrorRate(1000) },
	} {
		for _, state := range []string{"ready", "draining"} {
			t.Run(name+"/"+state, func(t *testing.T) {
				withRig(t, func(g *rig) {
					a, b := g.region("a"), g.region("b")
					g.region("c")
					g.endpoints[2]["state"] = state
					g.connect()
					fail(a)
					fail(b)
					together(20, func(int) {
						if r := g.completeAs("hello", false); r.text != wholeText("llama", "hello") || r.header.Get(proxy.RegionHeader) != "c" {
							g.Errorf("after %v, got %d %q", r.took, r.status, r.body)
						}
					})
				})
			})
		}
	}
}

// TestRetryingClientKillsTwoPods crashes every pod soon after it has begun the request. The client repeats a 5xx twice
// unless it is told not to, as the OpenAI and Anthropic SDKs do.
func TestRetryingClientKillsTwoPods(t *testing.T) {
	inBothForms(t, func(g *rig, streamed bool) {
		sites := []site{g.region("a"), g.region("b"), g.region("c"), g.region("d")}
		g.connect()
		var client sync.WaitGroup
		var r reply
		client.Go(func() {
			for range 3 {
				if r = g.completeAs("hello", streamed); r.status < http.StatusInternalServerError || r.header.Get("X-Should-Retry") == "false" {
					return
				}
			}
		})
		killed := 0
		for range 400 {
			<-time.After(5 * tokenGap / 2)
			if i := slices.IndexFunc(sites, site.isBusy); i >= 0 {
				sites[i].pod.Crash()
				killed++
			}
		}
		client.Wait()
		if told := r.header.Get("X-Should-Retry") == "false" || strings.Contains(r.body, "do not send it again"); killed != 2 || !told {
			g.Errorf("killed %d pods, want 2; got %d %v %q", killed, r.status, r.header, r.body)
		}
	})
}
