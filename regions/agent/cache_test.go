package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// chatPod sends a chat request and returns the pod that served it.
func (s *site) chatPod(messages string) core.PodID {
	s.t.Helper()
	before := s.pool.Pods()
	res, text, err := s.do(http.MethodPost, s.url("/v1/chat/completions"), `{"messages":`+messages+`,"max_tokens":1,"model":"llama"}`, "Content-Type", "application/json")
	if err != nil || res.StatusCode != http.StatusOK {
		s.t.Fatalf("%v: %s", err, text)
	}
	var served core.PodID
	rhumbtest.Eventually(s.t, testTimeout, func() bool {
		for _, p := range s.pool.Pods() {
			if slices.ContainsFunc(before, func(old pool.PodInfo) bool { return old.ID == p.ID && old.Served < p.Served }) {
				served = p.ID
			}
		}
		return served != ""
	}, "the request is counted")
	return served
}

// TestConversationsKeepTheirPodAcrossAgents sends first turns to one agent and second turns to
// another, in the opposite order.
func TestConversationsKeepTheirPodAcrossAgents(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.Limits.Dial, o.Models[0].Balance = testTimeout, balance.CacheAwareName
	other := m.siblingOptions(o, "agent-2")
	one, two := m.start(o, pods), m.start(other, pods)
	for _, s := range []*site{one, two} {
		rhumbtest.Eventually(t, testTimeout, func() bool {
			return s.gossip.Heeds(gossip.Audience{Role: gossip.RoleAgent, Region: "eu-west"})
		}, "the agents know each other")
	}
	var histories []string
	var homes []core.PodID
	for i := range 3 {
		question := strings.Repeat(fmt.Sprint("question ", i), 300)
		history := fmt.Sprintf(`[{"role":"user","content":%q}`, question)
		var h prefix.Hasher
		_, _ = h.Write([]byte(`role","user","content","` + question + `","`)) // as the gateway hashes it
		var home core.PodID
		// A report may be lost, so repeat the turn until the second agent has learned of it.
		rhumbtest.Eventually(t, testTimeout, func() bool {
			home = one.chatPod(history + "]")
			return two.local.Prefixes.Find(two.opts.Now(), string(home), &core.Request{Model: "llama", Prefix: h.Blocks()}).Continues
		}, "the second agent learns where the prompt went")
		histories, homes = append(histories, history), append(homes, home)
	}
	for i, history := range slices.Backward(histories) {
		if got := two.chatPod(history + `,{"role":"user","content":"go on"}]`); got != homes[i] {
			t.Errorf("conversation %d moved from %s to %s", i, homes[i], got)
		}
	}
}
