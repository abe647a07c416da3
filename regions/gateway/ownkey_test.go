package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

func TestHolderReadsOnlyItsOwnKey(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 900 * cent}, quota.Limits{Budget: 50 * cent, RequestsPerMinute: 1}, func(t *testing.T, g *teamGateway) {
		read := func(token string) *httptest.ResponseRecorder {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/rhumb/key", http.NoBody)
			r.Header.Set("Authorization", "Bearer "+token)
			g.ServeHTTP(w, r)
			return w
		}
		expectResponse(t, generates(30).send(g, g.alice), http.StatusOK)
		expectResponse(t, generates(7).send(g, g.bob), http.StatusOK)
		const want = `{"id":"alice","state":"active","team":"research","priority":"normal","limits":{"budget":0.5,"requests_per_minute":1},` +
			`"used":{"budget":0.3,"requests_per_minute":1,"tokens_per_day":30,"tokens_per_month":30},"team_limits":{"budget":9}}`
		for range 2 { // at its limit, and without counting
			if w := read(g.alice); strings.TrimSpace(w.Body.String()) != want || w.Header().Get("Cache-Control") != "no-store" {
				t.Errorf("got %s\nwant %s", w.Body, want)
			}
		}
		expectResponse(t, read("wrong"), http.StatusUnauthorized)
	})
}
