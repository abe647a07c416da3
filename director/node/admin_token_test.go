package node

import (
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestGeneratedTokenIsRequiredOnceAnAgentHasKeys(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Admin.Token, o.Admin.Generated = "generated", true
	d := m.director(o)
	await := func(path string, want int, what string) {
		t.Helper()
		rhumbtest.Eventually(t, 30*time.Second, func() bool {
			res, _ := get(t, d.adminURL()+path)
			return res.StatusCode == want
		}, what)
	}
	await("/api/v1/regions", http.StatusOK, "a new director has nothing to hide")
	a := m.agent("eu-west", core.Location{}, serves("llama", 8, 0))
	await("/api/v1/usage", http.StatusUnauthorized, "an agent that requires keys closes the API")
	await("/metrics", http.StatusOK, "the metrics stay open")
	a.publish(t, func(s *core.Status) { s.Access = core.Access{Changes: 1, Keys: 1, Routes: 1, Open: true} })
	await("/api/v1/regions", http.StatusOK, "a fleet without keys needs no token")
}
