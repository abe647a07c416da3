package agent

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// retire has an operator retire models for a time.
func retire(t *testing.T, m *members, lasting time.Duration, names ...core.ModelName) {
	t.Helper()
	now := time.Now()
	operator, err := m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "operator"}, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		record, err := trust.SignOverride(operator, override.Override{
			Do: override.Pin, Model: name, Region: override.Retired, Owner: "operator", Reason: "retired", At: override.Next(now, 0), Expires: now.Add(lasting),
		})
		if err == nil {
			_, err = m.director.Submit(operator.Cert.DER, record, func(*override.Override) error { return nil })
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestAdapterIsRetiredWithItsBase(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 0
	o, _ := m.options("eu-west")
	s := startWithEngines(t, &o, onePort(t, "tuned", withAdapter))
	rhumbtest.Eventually(t, testTimeout, func() bool { return s.gossip.Followers().Knows("sql") }, "the adapter is in the roster")
	retire(t, m, time.Hour, "org/base:8b")
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(s.models()) == 0 }, "the base model is withdrawn")
	res, body, err := s.do(http.MethodPost, s.url("/v1/completions"), `{"model":"sql","prompt":"hi"}`)
	if err != nil || res.StatusCode != http.StatusNotFound {
		t.Errorf("got %v %s, want status 404", err, body)
	}
}

func TestRetiredModelIsWithdrawnUntilTheRetirementEnds(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		o, pods := m.options("eu-west", "llama", "old", "aliased")
		o.Routes = []names.Route{{Name: "chat", Targets: []names.Target{{Model: "aliased", Weight: 1}}}}
		s := m.start(o, pods)
		m.waitForRegion("eu-west", "it reports", func(*core.Region) bool { return true })
		retire(t, m, 10*time.Second, "old", "aliased")
		check := func(when string, want map[string]int) {
			t.Helper()
			for model, status := range want {
				res, body, err := s.do(http.MethodPost, s.url("/v2/models/"+model+"/generate"), unaryPrompt("id", 1))
				if err != nil || res.StatusCode != status {
					t.Errorf("%s, %s: %v %s, want status %d", when, model, err, body, status)
				}
			}
		}
		<-time.After(3 * time.Second)
		check("retired", map[string]int{"llama": http.StatusOK, "chat": http.StatusOK, "old": http.StatusNotFound})
		if reported := m.region("eu-west").Model("old"); slices.Contains(s.models(), "old") || reported == nil || reported.Pods != (core.PodCounts{}) {
			t.Errorf("the agent serves %v, and reports %+v", s.models(), reported)
		}
		<-time.After(12 * time.Second)
		check("afterwards", map[string]int{"old": http.StatusOK})
	})
}
