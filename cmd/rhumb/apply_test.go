package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// writeAccess writes access.yaml, with each token sk-NAME replaced by its hash.
func (s storeSuite) writeAccess(text string) {
	s.t.Helper()
	text = regexp.MustCompile(`sk-\w+`).ReplaceAllStringFunc(text, func(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) })
	if err := os.WriteFile("access.yaml", []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s storeSuite) applies(text, flags string, code int, texts ...string) string {
	s.t.Helper()
	s.writeAccess(text)
	return s.expect("apply access.yaml "+flags, code, texts...)
}

func TestApplyAndExport(t *testing.T) {
	const file = `
teams: [{name: lab, limits: {budget: 5}}]
prices: [{model: llama, input: 0.2, output: 0.6}]
routes: [{name: chat, model: llama}]
keys: [{id: old, sha256: sk-old, team: lab}, {id: new, rate: 50}]`
	onBothStores(t, func(s storeSuite) {
		first := s.expect("keys create alice --expires 90d", exitOK)
		second := s.expect("keys rotate alice --grace 1h", exitOK)
		before := s.expect("export", exitOK)
		s.applies(file, "--dry-run --prune", exitOK, "+ team lab: limits.budget 5", "- key alice", "would add 5")
		s.applies(strings.Replace(file, "rate: 50", "rate: -1", 1), "", exitUsage, "access.yaml:5: keys[1].rate")
		s.applies(strings.Replace(file, "model: llama}", "model: lama}", 1), "", exitFailed, "access.yaml:4: route chat", "did you mean llama?")
		s.applies(before, "--prune", exitOK, "no changes")

		out := s.applies(file, "--show-tokens", exitOK, "added 5", "kept without --prune: key alice", "applied")
		minted := regexp.MustCompile(`rhumb_new_\S+`).FindString(out)
		s.applies(file, "", exitOK, "no changes")
		s.applies(s.expect("export -o json", exitOK), "--prune -o json", exitOK, `{"changes":[],"saved":true`)
		if out := s.applies("keys: [{id: alice, rate: 99}, {id: quiet}]", "", exitOK, "rate (not set) -> 99", "rotate ID: quiet"); strings.Contains(out, "rhumb_") {
			s.t.Errorf("a token is shown unasked: %s", out)
		}
		s.gets(http.StatusOK, first, second, minted, "sk-old")

		s.applies("teams: []", "--prune", exitUsage, "the team lab, which the key old is in")
		s.applies("teams: []\nkeys: [{id: old}]", "--prune", exitOK, "- team lab", "not even []: price llama, route chat")
		s.gets(http.StatusUnauthorized, first, second, minted, "sk-other")
		s.gets(http.StatusOK, "sk-old")
	})
}

func TestApplyRevivesNoKey(t *testing.T) {
	const file = "keys: [{id: a, sha256: sk-a}, {id: b, sha256: sk-b}, {id: c, sha256: sk-c}, {id: own}]"
	onBothStores(t, func(s storeSuite) {
		s.applies(file, "", exitOK)
		s.applies("keys: [{id: renamed, sha256: sk-a}]", "--prune", exitUsage, "is the token of the key a")
		s.expect("keys revoke a", exitOK)
		s.expect("keys revoke own", exitOK)
		s.gets(http.StatusOK, s.expect("keys rotate b --grace 1h", exitOK), "sk-b")
		rotated := s.expect("keys rotate b", exitOK)
		s.applies("keys: [{id: c, sha256: sk-next}]", "", exitOK, "~ key c: sha256")
		staysSo := func() {
			s.t.Helper()
			s.applies(file, "", exitFailed, "skipped as revoked or pruned: a, own", "! key b: line 1: it keeps its present token", "rhumb keys create own")
			s.applies(file, "--dry-run -o json", exitFailed, `{"changes":[{"action":"add","kind":"key","name":"a","error":`)
			s.applies(file, "--skip-revoked", exitOK, "no changes; skipped as revoked or pruned: a, own", "key c: line 1: it keeps its present token")
			s.applies("keys: [{id: x, sha256: sk-a}, {id: y, sha256: sk-b}, {id: c, sha256: sk-a}]", "", exitFailed, "skipped as revoked or pruned: x, y")
			s.gets(http.StatusUnauthorized, "sk-a", "sk-b", "sk-c")
			s.gets(http.StatusOK, rotated, "sk-next")
		}
		staysSo()
		s.backUp()
		s.restoreFromNothing()
		staysSo()
		if !s.isFleet() {
			s.found(s.machines[:1])
			staysSo()
			s.applies("keys: [{id: b, rate: 90}, {id: c, rate: 90}]", "", exitOK, "changed 2")
			s.gets(http.StatusOK, rotated, "sk-next")
		}
	})
}

// onOutput is a writer that only calls a function.
type onOutput func()

func (do onOutput) Write(p []byte) (int, error) {
	do()
	return len(p), nil
}

func TestApplyYieldsToAChangeMadeMeanwhile(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		for _, command := range []string{"revoke", "rotate"} {
			token := s.expect("keys create "+command, exitOK)
			<-time.After(time.Second) // versions count virtual time
			s.writeAccess("keys: [{rate: 9, id: " + command + "}]")
			meanwhile := onOutput(sync.OnceFunc(func() {
				<-time.After(time.Second)
				s.expect("keys "+command+" "+command, exitOK)
			}))
			if code := run(s.t.Context(), s.enter(s.first(), "apply access.yaml"), meanwhile, io.Discard); code != exitFailed {
				s.t.Errorf("during keys %s: exit %d", command, code)
			}
			s.expect("apply access.yaml --skip-revoked", exitOK)
			s.gets(http.StatusUnauthorized, token)
		}
	})
}

func TestLoserOfTwoRunsFails(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		s.expect("keys create first", exitOK)
		for _, race := range []struct{ loser, winner string }{
			{"keys: [{id: first}, {id: a}]", "keys: [{id: first}, {id: a}]"},
			{"teams: [{name: lab}]\nkeys: [{id: first}, {id: a}]", "keys: [{id: first}, {id: a}, {id: b}]"},
		} {
			var won string
			s.writeAccess(race.loser)
			meanwhile := onOutput(sync.OnceFunc(func() { won = s.applies(race.winner, "--show-tokens", exitOK) }))
			var stderr strings.Builder
			code := run(s.t.Context(), s.enter(s.first(), "apply access.yaml --prune --show-tokens"), meanwhile, &stderr)
			if code != exitFailed || !strings.Contains(stderr.String(), "run the command again") {
				s.t.Errorf("%s: exit %d: %s", race.loser, code, &stderr)
			}
			s.gets(http.StatusOK, regexp.MustCompile(`rhumb_\S+`).FindString(won))
		}
	})
}

func TestKeyIsSuspendedAndRestored(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		token := s.expect("keys create alice --rate 50", exitOK)
		s.expect("keys disable alice", exitOK, "disabled alice")
		s.expect("keys limit alice --rate 60", exitOK, "alice disabled")
		s.gets(http.StatusUnauthorized, token)
		s.applies(s.expect("export", exitOK, "disabled: true"), "", exitOK, "no changes")
		s.backUp()
		s.restoreFromNothing()
		s.gets(http.StatusUnauthorized, token)
		s.expect("keys enable alice", exitOK)
		s.gets(http.StatusOK, token)
		s.applies("keys: [{id: alice, disabled: true}]", "", exitOK, "disabled (not set) -> true")
		s.gets(http.StatusUnauthorized, token)
		s.applies("keys: [{id: alice, disabled: false}]", "", exitOK, "this enables the disabled key alice")
		s.gets(http.StatusOK, token)
	})
}

func TestApplyKeepsSuspensionsAndExpiries(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		token := s.expect("keys create alice", exitOK)
		staysDisabled := func(file string) {
			s.t.Helper()
			s.applies(file, "", exitOK, "key alice stays disabled")
			s.gets(http.StatusUnauthorized, token)
		}
		s.expect("keys disable alice", exitOK)
		staysDisabled("keys: [{id: alice, rate: 50}]")
		s.applies("keys: [{id: alice, disabled: true}]", "", exitOK)
		staysDisabled("keys: [{id: alice}]")
		s.applies("keys: [{id: alice, disabled: false}]", "", exitOK, "this enables the disabled key alice")
		s.gets(http.StatusOK, token)

		s.applies("keys: [{id: alice, disabled: true}]", "", exitOK)
		staysDisabled("keys: [{id: alice}]")
		s.expect("keys enable alice", exitOK)

		s.expect("keys expire alice 0s", exitOK)
		s.applies("keys: [{id: alice, rate: 50}]", "", exitOK, "key alice stays expired")
		s.gets(http.StatusUnauthorized, token)
		s.applies("keys: [{id: alice, expires: 2099-01-01}]", "", exitOK, "key alice stays expired", "run rhumb keys expire alice")
		s.gets(http.StatusUnauthorized, token)
		s.expect("keys expire alice never", exitOK)
		s.applies("keys: [{id: alice, expires: 2099-01-01}]", "", exitOK)
		s.gets(http.StatusOK, token)
	})
}

func TestRepeatedFileNeitherDestroysNorRevivesAKey(t *testing.T) {
	const older = "teams: []\nkeys: [{id: search}]"
	const newer = "teams: [{name: lab}]\nkeys: [{id: search}, {id: shop, team: lab}, {id: legacy, sha256: sk-legacy}]"
	onBothStores(t, func(s storeSuite) {
		s.applies(newer, "--prune", exitOK)
		shop := s.expect("keys rotate shop", exitOK)
		s.applies(older, "--prune", exitOK, "- key shop", "- team lab")
		s.gets(http.StatusUnauthorized, shop, "sk-legacy")
		s.applies(older, "--prune --dry-run -o json", exitOK, `{"changes":[],"dry_run"`)
		s.expect("keys list", exitOK, "shop pruned")
		if exported := s.expect("export", exitOK); strings.Contains(exported, "shop") {
			s.t.Errorf("a pruned key is exported:\n%s", exported)
		}
		s.applies(newer, "--prune", exitFailed, "it was pruned; to enable it, run rhumb keys enable shop")
		s.gets(http.StatusUnauthorized, shop, "sk-legacy")

		insistent := strings.Replace(newer, "id: shop,", "id: shop, disabled: false,", 1)
		s.expect("keys enable legacy", exitOK)
		s.applies(insistent, "--prune", exitOK, "+ key shop: restored after pruning")
		s.gets(http.StatusOK, shop, "sk-legacy")
		s.applies(older, "--prune", exitOK)
		s.expect("keys enable shop", exitUsage, "shop is unchanged", "lab")
		s.expect("keys list", exitOK, "shop pruned")
		s.expect("teams set lab", exitOK)
		s.expect("teams remove lab", exitUsage, "still has keys: shop")
		s.applies(older, "--prune", exitOK, "- team lab")
		s.expect("keys enable legacy", exitOK)

		s.expect("keys revoke shop", exitOK)
		s.applies(insistent, "--prune", exitFailed, "skipped as revoked or pruned: shop")
		s.gets(http.StatusUnauthorized, shop)
	})
}

func TestApplyReadsStandardInput(t *testing.T) {
	for input, want := range map[string]string{"": "pass -i", "keys:\n- id: A": "standard input:2: keys[0].id", "keys: [{id: a}]": "<nil>"} {
		if err := new(applier).read("-", strings.NewReader(input)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", input, err, want)
		}
	}
}
