package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestApplyKeepsWhatACommandHasTightened(t *testing.T) {
	const file = "teams: [{name: lab}]\nkeys: [{id: old, sha256: sk-old, team: lab, disabled: false}"
	onBothStores(t, func(s storeSuite) {
		s.applies(file+"]", "", exitOK)
		s.expect("keys limit old --model other", exitOK)
		s.expect("teams set lab --tokens-per-day 5M", exitOK)
		s.applies(file+", {id: shop}]", "", exitOK, "added 1, changed 0",
			"key old keeps models [other]", "run rhumb keys limit old", "team lab keeps limits.tokens_per_day 5000000", "run rhumb teams set lab")
		s.gets(http.StatusForbidden, "sk-old")
		s.applies(file+"]", "--dry-run -o json", exitOK, `"changes":[{"action":"keep","kind":"key","name":"old"`)

		s.applies(s.expect("export", exitOK), "", exitOK, "no changes") // adopts both
		s.applies(file+"]", "", exitOK, "changed 2")
		s.gets(http.StatusOK, "sk-old")

		s.expect("keys disable old", exitOK)
		s.applies(file+"]", "", exitOK, "key old stays disabled", "run rhumb keys enable old")
		s.gets(http.StatusUnauthorized, "sk-old")
		s.expect("keys enable old", exitOK)
		s.applies(file+"]", "", exitOK, "no changes")
		s.gets(http.StatusOK, "sk-old")
	})
}

func TestApplySetsTheOfferedModels(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		token := s.expect("keys create alice", exitOK)
		s.applies("only_models: [other]", "", exitOK, "+ model other", "hides every model")
		s.gets(http.StatusNotFound, token)
		s.applies("only_models: []", "--prune", exitOK, "- model other", "every model that the pods list is offered")
		s.awaitStatus(http.StatusOK, token)
	})
}

func TestApplyShowsTheEffectOfTheZone(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		const file = "zone: {names: [{name: llama, model: llama, only: [mars]}]}"
		effect := "the effect on clients is not predicted"
		if s.isFleet() {
			s.observe(5 * time.Second) // in virtual time, for the director to know the region
			effect = "llama: no region could take 100 % of clients"
			s.applies("zone: {networks: [{cidr: 10.0.0.0/8, country: DE}]}", "--dry-run", exitOK, "no client would be rerouted")
			s.applies("zone: {networks: [{cidr: 10.0.0.0/8, lat: 0, lon: 0}]}", "", exitUsage, "10.0.0.0/8")
		}
		s.applies(file, "--dry-run", exitOK, "+ name llama: model llama, only [mars]", effect)
		if out := s.expect("export", exitOK); strings.Contains(out, "zone") {
			s.t.Errorf("a dry run has changed the zone:\n%s", out)
		}
		s.applies(file, "", exitOK, "added 1")
		s.applies(s.expect("export", exitOK, `only: ["mars"]`), "--prune", exitOK, "no changes")
		s.applies("zone: {names: []}", "--prune", exitOK, "- name llama")
	})
}

// awaitStatus waits for the effect of a change that takes a health check or a reload.
func (s storeSuite) awaitStatus(status int, token string) {
	s.t.Helper()
	client := s.clientOn(s.first())
	defer client.CloseIdleConnections()
	rhumbtest.Eventually(s.t, 10*time.Second, func() bool { return s.tryToken(client, token).status == status }, "the token gets "+http.StatusText(status))
}
