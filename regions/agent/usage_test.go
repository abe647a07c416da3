package agent

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/usage"
)

func TestUsageSurvivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "usage.jsonl")
	start := func(m *members) *site {
		pod := onePort(m.t, `{"usage":{"prompt_tokens":7,"completion_tokens":2}}`, `{"id":"llama","owned_by":"llamacpp"}`)
		_ = pod.Listener.Close()
		var err error
		if pod.Listener, err = m.memory.listen(m.t.Context(), "tcp", ""); err != nil {
			m.t.Fatal(err)
		}
		o := standaloneOptions()
		o.Usage.File, o.Admin.Listen, o.ListenStream, o.Dial = file, "", m.memory.listen, m.memory.dial
		return startWithEngines(m.t, &o, pod)
	}
	get := func(h http.Handler, path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		return w
	}
	inVirtualTime(t, func(m *members) { start(m).wantCompletion("/v1/completions", "llama", "usage") })

	inVirtualTime(t, func(m *members) {
		t, s := m.t, start(m)
		w := get(s.withUsagePages(http.NotFoundHandler()), usage.PagePath)
		var page usage.Page
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || len(page.Rows) != 1 {
			t.Fatalf("a director would get %s", w.Body)
		}
		const want = `"rows":[{"model":"llama","requests":1,"input_tokens":7,"cached_tokens":0,"output_tokens":2,"estimated_tokens":0}]`
		if got := get(s.admin, "/api/v1/usage?since="+page.Rows[0].Day).Body.String(); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
		if status := get(s.admin, "/api/v1/usage?by=pod").Code; status != http.StatusBadRequest {
			t.Errorf("got status %d for an invalid query, want 400", status)
		}
	})
}
