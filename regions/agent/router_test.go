package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// dynamoFrontend returns an unstarted frontend of two workers. Its completions echo the headers that steer a router,
// unless it has forgotten the model.
func dynamoFrontend(t *testing.T, forgotten bool) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch {
		case r.URL.Path == "/v1/models":
			_, _ = io.WriteString(w, `{"data":[{"id":"m","owned_by":"nvidia"}]}`)
		case r.URL.Path == "/health":
			_, _ = io.WriteString(w, `{"endpoints":[],"instances":[{"endpoint":"generate","instance_id":1},{"endpoint":"generate","instance_id":2}]}`)
		case r.Method == http.MethodPost && !forgotten:
			_, _ = fmt.Fprintf(w, "priority %s, rewrite %s", r.Header["X-Dynamo-Request-Priority"], r.Header["X-Llm-D-Model-Name-Rewrite"])
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func TestBehindARouter(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	o.Models = []Model{{Name: "m", WorkerSlots: 3}}
	s := startOnServers(t, &o, dynamoFrontend(t, true), dynamoFrontend(t, false))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		_, pods := s.get(s.adminURL("/api/v1/pods"))
		pods = strings.Join(strings.Fields(pods), "")
		return s.pool.Models(time.Now(), nil)[0].Slots == core.Slots(6) && strings.Count(pods, `"slots":3,"slots_source":"configured"`) == 2
	}, "the frontends share their workers' slots")
	for _, class := range []core.Class{core.ClassLow, core.ClassNormal} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url("/v1/completions"), strings.NewReader(`{"model":"m","prompt":"hi"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Rhumb-Priority", class.String())
		req.Header.Set("X-Dynamo-Request-Priority", "100")
		req.Header.Set("X-Llm-D-Model-Name-Rewrite", "other")
		res, err := s.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if want := fmt.Sprintf("priority [%d], rewrite []", class); string(got) != want {
			t.Errorf("got %d %q, want %q", res.StatusCode, got, want)
		}
	}
}
