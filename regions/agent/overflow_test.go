package agent

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestCacheOverflowIsReloaded(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	s := startOnServers(t, &o, cachingEngine(t, "vllm"), cachingEngine(t, "vllm"))
	for _, step := range []struct {
		name, overflow string
		models         []Model
		tokens         uint64
		holdsBack      bool
	}{
		{"the default", "", nil, 100_000, false},
		{"ignore", "ignore", nil, 0, false},
		{"wait for a discovered model", "wait", nil, 100_000, true},
		{"another algorithm", "spill", []Model{{Name: "m", Balance: "round-robin"}}, 0, false},
		{"the model's own value", "ignore", []Model{{Name: "m", CacheOverflow: "wait"}}, 100_000, true},
	} {
		o.CacheOverflow, o.Models = step.overflow, step.models
		if err := s.Reload(o); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, testTimeout, func() bool {
			models := s.Status().Models
			return len(models) == 1 && models[0].CacheTokens == step.tokens && models[0].HoldsBack == step.holdsBack
		}, step.name)
		_, page := s.get(s.adminURL("/metrics"))
		for _, name := range []string{"cache_tokens", "context_tokens", "held_back_requests"} {
			if has := strings.Contains(page, "rhumb_agent_"+name+"{"); has != (step.tokens > 0) {
				t.Errorf("%s: a series of %s: %v", step.name, name, has)
			}
		}
	}
	o.Balance = "round-robin"
	if err := s.Reload(o); err == nil || !strings.Contains(err.Error(), "use cache-aware") {
		t.Errorf("wait with round-robin: %v", err)
	}
}
