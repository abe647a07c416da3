package inventory

import (
	"context"
	"errors"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// loggedConn counts the paths of the requests that are written to it.
type loggedConn struct {
	net.Conn
	paths map[string]int
}

func (c loggedConn) Write(request []byte) (int, error) {
	c.paths[strings.Fields(string(request))[1]]++
	return c.Conn.Write(request)
}

// pathsDuring returns how often the pod is asked for each path while work runs.
func (f *fixture) pathsDuring(work func()) map[string]int {
	paths, dial := map[string]int{}, f.dial
	f.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return loggedConn{conn, paths}, nil
	}
	work()
	f.dial = dial
	return paths
}

// passMinute runs a minute of rounds, all of which must pass, and returns how often each path was requested. Every
// inspection is a full one.
func (f *fixture) passMinute(t *testing.T) map[string]int {
	t.Helper()
	return f.pathsDuring(func() {
		for range 120 {
			<-time.After(500 * time.Millisecond)
			f.Refresh("p")
			f.wantProbe(t, "healthy", core.SawReady)
		}
	})
}

func TestServerThatAnswersAnyPathIsNotMistaken(t *testing.T) {
	for _, unknown := range []string{`200 {"error":"Unexpected endpoint or method. (GET /v1/health/ready)"}`, "200", `200 {"version":1}`, "302", "500"} {
		for owner, want := range map[string]string{"acme": engine.Generic, "organization_owner": engine.LMStudio, "vllm": engine.VLLM} {
			f := inspected(t, network{openaiPort: {"/v1/models": listOf(owner), "/health": "200", anyPath: unknown}}, core.Pod{HTTP: openaiPort})
			if s := f.Server("p"); s.KServe || s.Engine.Name != want {
				t.Errorf("%s with %s is taken for %q, KServe %v", want, unknown, s.Engine.Name, s.KServe)
			}
			f.wantProbe(t, want+" with "+unknown, core.SawReady)
		}
	}
}

func TestHealthPathIdentifiesOnlyByItsText(t *testing.T) {
	pages := routes{"/v1/models": listOf("acme"), "/api/version": "200 7", "/v1/health/ready": "200 {}", "/health/liveliness": "200 {}"}
	inspected(t, network{openaiPort: pages}, core.Pod{OpenAI: openaiPort}).wantEngine(t, engine.Generic)
}

func TestHealthThatMayGenerateIsNeverRequested(t *testing.T) {
	for name, liveliness := range map[string]string{engine.LiteLLM: `200 "I'm alive!"`, engine.Generic: "404"} {
		virtualtime.Test(t, func(t *testing.T) {
			pages := routes{"/v1/models": listOf("openai"), "/health": "200", "/health/liveliness": liveliness}
			f := inspected(t, network{openaiPort: pages}, core.Pod{HTTP: openaiPort})
			f.wantEngine(t, name)
			if n := f.passMinute(t)["/health"]; n > 0 {
				t.Errorf("%s got %d requests for /health", name, n)
			}
		})
	}
}

func TestModelListDoesNotInterrupt(t *testing.T) {
	for _, c := range []struct {
		owner           string
		requests, lists int
	}{
		{"me", 0, 0}, {"me", 1, 0}, {"me", 2, 0},
		{"acme", 0, 12}, {"acme", 1, 0}, {"acme", 2, 1},
		{"vllm", 1, 120},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			f := inspected(t, network{openaiPort: {"/v1/models": listOf(c.owner)}}, core.Pod{OpenAI: openaiPort})
			f.requests = c.requests
			if got := f.passMinute(t)[engine.ModelsPath]; got != c.lists {
				t.Errorf("%+v: %d lists in a minute", c, got)
			}
		})
	}
}

func TestSparedServerIsStillChecked(t *testing.T) {
	for _, owner := range []string{"me", "acme"} {
		virtualtime.Test(t, func(t *testing.T) {
			pages := routes{"/v1/models": listOf(owner)}
			n := network{openaiPort: pages}
			f := inspected(t, n, core.Pod{OpenAI: openaiPort})
			f.requests = 1
			paths := f.pathsDuring(func() {
				n[openaiPort] = nil
				f.wantProbe(t, "hung", core.SawTimeout)
				n[openaiPort] = pages
				f.wantProbe(t, "responding again", core.SawReady)
			})
			if paths[engine.ModelsPath] > 0 {
				t.Errorf("%s: a timeout led to a request for the list", owner)
			}
			n[openaiPort] = routes{anyPath: "502"}
			f.wantProbe(t, "down behind a proxy", core.SawNotReady)
			n[openaiPort] = pages
			f.wantProbe(t, "up again", core.SawReady)
			delete(n, openaiPort)
			f.wantProbe(t, "dead", core.SawRefused)
			n[openaiPort] = routes{"/v1/models": strings.Replace(listOf(owner), `"m"`, `"other"`, 1)}
			f.wantProbe(t, "restarted with another model", core.SawNotReady)
		})
	}
}

func TestIdleLlamaServerIsNotScraped(t *testing.T) {
	f := inspected(t, network{openaiPort: {"/v1/models": listOf("llamacpp"), "/metrics": "200 llamacpp:requests_processing 1\n"}}, core.Pod{OpenAI: openaiPort})
	for requests, want := range []map[string]int{{}, {"/metrics": 1}} {
		f.requests = requests
		got := f.pathsDuring(func() {
			if _, err := f.Metrics(t.Context(), openaiPort); err != nil {
				t.Error(err)
			}
		})
		if !maps.Equal(got, want) {
			t.Errorf("with %d requests: asked for %v", requests, got)
		}
	}
}

func TestHarmfulCanaryIsNotSent(t *testing.T) {
	for _, c := range []struct {
		owner, sleeping string
		requests        int
		want            error
	}{
		{"me", "false", 1, errCanaryInterrupts}, {"acme", "false", 1, errCanaryInterrupts}, {"acme", "false", 0, nil},
		{"library", "false", 0, errCanaryWakes}, {"llama-swap", "false", 0, errCanaryWakes}, {"organization_owner", "false", 0, errCanaryWakes},
		{"llamacpp", "true", 0, errCanaryWakes}, {"llamacpp", "false", 0, nil},
		{"library", "false", 1, nil}, {"vllm", "false", 1, nil},
	} {
		pages := routes{"/v1/models": listOf(c.owner), "/props": `200 {"is_sleeping":` + c.sleeping + "}", "/v1/completions": `200 {"choices":[{}]}`}
		f := inspected(t, network{openaiPort: pages}, core.Pod{OpenAI: openaiPort})
		f.requests = c.requests
		paths := f.pathsDuring(func() {
			if observed, err := f.Canary(t.Context(), *f.pod(), "m", "hi"); !errors.Is(err, c.want) || (observed == 0) != (c.want != nil) {
				t.Errorf("%+v: saw %v, %v", c, observed, err)
			}
		})
		if sent := len(paths) > 0; sent != (c.want == nil) {
			t.Errorf("%+v: asked for %v", c, paths)
		}
	}
}
