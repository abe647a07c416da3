package checkpass

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/replay"
)

func FuzzOnlyAnOperatorsRecentUnusedPassIsValid(f *testing.F) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	newFleet := func() (*fleet.Authority, func(fleet.Role) *fleet.Identity) {
		authority, err := fleet.NewAuthority("test", now, 1000*time.Hour)
		if err != nil {
			f.Fatal(err)
		}
		return authority, func(role fleet.Role) *fleet.Identity {
			id, err := authority.Issue(fleet.Request{Role: role, Name: "a", Lifetime: time.Hour}, now)
			if err != nil {
				f.Fatal(err)
			}
			return id
		}
	}
	authority, issue := newFleet()
	_, issueElsewhere := newFleet()
	operator := issue(fleet.RoleOperator)
	checker := NewChecker("eu", fleet.NewRoots(authority).WithJobs())
	used := Issue(operator, "eu", "llama", now)
	if model, err := checker.Check(used, now.Add(30*time.Second)); err != nil || model != "llama" {
		f.Errorf("got %q, %v", model, err)
	}
	of090, _ := json.Marshal(pass{Model: "llama", At: now, Nonce: replay.NewNonce()})
	if _, err := checker.Check(operator.Token(domain, of090), now); err != nil {
		f.Errorf("a pass of release 0.9.0: %v", err)
	}
	for _, text := range []string{
		Issue(operator, "us", "llama", now), Issue(operator, "", "llama", now),
		"", used, Issue(operator, "eu", "llama", now.Add(-2*time.Minute)), Issue(operator, "eu", "llama", now.Add(2*time.Minute)), Issue(operator, "eu", "", now),
		Issue(issue(fleet.RoleDirector), "eu", "llama", now), Issue(issue(fleet.RoleAccessEditor), "eu", "llama", now),
		Issue(issueElsewhere(fleet.RoleOperator), "eu", "llama", now), operator.Token("another use", []byte(`{"model":"llama","at":"2026-01-01T00:00:00Z"}`)),
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if model, err := checker.Check(text, now); err == nil {
			t.Errorf("accepted a pass for %q", model)
		}
	})
}
