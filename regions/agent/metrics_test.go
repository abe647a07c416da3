package agent

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// The alerts and dashboards in deploy depend on these series.
func TestMetricsForAlerts(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.custom = true
	s := m.start(m.options("eu-west", "llama"))
	expect := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			rhumbtest.Eventually(t, testTimeout, func() bool {
				_, text := s.get(s.adminURL("/metrics"))
				return strings.Contains(text, "\n"+line+"\n")
			}, "the metrics contain "+line)
		}
	}
	expect(
		`rhumb_agent_info{region="eu-west"} 1`,
		`rhumb_agent_draining{region="eu-west"} 0`,
		`rhumb_agent_pods{model="llama",region="eu-west",state="ready"} 3`,
		`rhumb_agent_pods{model="llama",region="eu-west",state="gone"} 0`,
		`rhumb_agent_slots{model="llama",region="eu-west"} 24`,
		`rhumb_agent_queued_requests{model="llama",region="eu-west"} 0`,
	)

	// Only the streamed response has a time to first token.
	for path, body := range map[string]string{"generate": unaryPrompt("unary", 2), "generate_stream": prompt("stream", 2)} {
		if res, text, err := s.do(http.MethodPost, s.url("/v2/models/llama/"+path), body); err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v %s, %v", path, res, text, err)
		}
	}
	expect(
		`rhumb_proxy_requests_total{end="served",model="llama"} 2`,
		`rhumb_proxy_ttft_seconds_count{model="llama"} 2`,
		`rhumb_proxy_stream_ttft_seconds_count{model="llama"} 1`,
	)

	s.Drain(true, "maintenance")
	for _, p := range s.pods {
		p.Crash()
	}
	expect(
		`rhumb_agent_draining{region="eu-west"} 1`,
		`rhumb_agent_pods{model="llama",region="eu-west",state="ready"} 0`,
		`rhumb_agent_slots{model="llama",region="eu-west"} 0`,
	)
}

func TestSeriesEndWithTheirSubject(t *testing.T) {
	inFleetAt(t, time.Time{}, 0, func(m *members) {
		t := m.t
		m.count = 1
		o, pods := m.options("eu-west", "llama", "mistral")
		o.Keys = ringOf(t, "alice", "bob")
		s := m.start(o, pods)
		use := func(key, model string) {
			t.Helper()
			res, text, err := s.do(http.MethodPost, s.url("/v2/models/"+model+"/generate_stream"), prompt("", 2), "X-Api-Key", tokenOf(key))
			if err != nil || res.StatusCode != http.StatusOK {
				t.Fatalf("%s for %s: %s, %v", model, key, text, err)
			}
		}
		reloadAndWait := func(o Options, wait time.Duration) {
			t.Helper()
			if err := s.Reload(o); err != nil {
				t.Fatal(err)
			}
			<-time.After(wait)
		}
		use("alice", "llama")
		use("alice", "mistral")
		use("bob", "llama")
		<-time.After(time.Second)
		llama, mistral, bob := s.familiesWith("llama"), s.familiesWith("mistral"), s.familiesWith("bob")

		fewer := o
		fewer.Models, fewer.OnlyModels, fewer.Keys = o.Models[:1], []core.ModelName{"llama"}, ringOf(t, "alice")
		reloadAndWait(fewer, time.Minute)
		for _, name := range []string{"mistral", "bob"} {
			if !slices.Contains(s.familiesWith(name), "rhumb_gateway_requests_total") {
				t.Errorf("the requests of %s have left before a last scrape", name)
			}
		}
		<-time.After(21 * time.Second)
		s.wantFamiliesWith("mistral", nil)
		s.wantFamiliesWith("bob", nil)
		s.wantFamiliesWith("llama", llama)

		reloadAndWait(o, 10*time.Second)
		use("alice", "mistral")
		use("bob", "llama")
		<-time.After(time.Second)
		s.wantFamiliesWith("mistral", mistral)
		s.wantFamiliesWith("bob", bob)
		if idle, back := s.counted("llama", core.EndServed), s.counted("mistral", core.EndServed); idle != 3 || back != 1 {
			t.Errorf("the idle model has %v requests and the one that came back %v, want 3 and 1", idle, back)
		}
	})
}

// familiesWith returns the names of the metrics in which a label has the given value.
func (s *site) familiesWith(value string) (names []string) {
	s.t.Helper()
	families, err := s.opts.Registry.Gather()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, family := range families {
		if strings.Contains(family.String(), strconv.Quote(value)) {
			names = append(names, family.GetName())
		}
	}
	return names
}

func (s *site) wantFamiliesWith(value string, want []string) {
	s.t.Helper()
	if got := s.familiesWith(value); !slices.Equal(got, want) {
		s.t.Errorf("%s is in the metrics %v, want %v", value, got, want)
	}
}
