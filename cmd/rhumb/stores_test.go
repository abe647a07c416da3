package main

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// storeSuite runs commands on one machine, and asks its real gateway for their effect.
type storeSuite struct{ *lifecycle }

// onBothStores runs a test against a lone gateway, and against a joined fleet.
func onBothStores(t *testing.T, test func(storeSuite)) {
	prepareLifecycles(t)
	for _, name := range []string{"lone", "fleet"} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				s := storeSuite{newLifecycle(t, 1)}
				s.startMembers()
				if name == "fleet" {
					s.found(s.machines[:1])
				}
				test(s)
			})
		})
	}
}

// expect runs a command whose output must have all the texts, and returns its standard output.
func (s storeSuite) expect(line string, code int, texts ...string) string {
	s.t.Helper()
	r := s.run(s.first(), line)
	got := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	if r.code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		s.t.Fatalf("rhumb %s: %v\nwant exit %d and %q", line, r, code, texts)
	}
	return strings.TrimSpace(r.stdout)
}

// gets sends one request of two tokens with each API token.
func (s storeSuite) gets(status int, tokens ...string) {
	s.t.Helper()
	client := s.clientOn(s.first())
	defer client.CloseIdleConnections()
	for i, token := range tokens {
		if got := s.tryToken(client, token).status; got != status {
			s.t.Fatalf("token %d gets %d, want %d", i, got, status)
		}
		synctest.Wait() // the request is charged after its response
	}
}

func TestKeyOperations(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		first := s.expect("keys create alice --model lama --rate 50", exitOK, "did you mean llama?", "applied")
		s.gets(http.StatusForbidden, first)
		s.expect("keys create alice", exitUsage, "already has a key")
		s.expect("keys create Bob", exitUsage, "not a valid key ID")
		s.expect("keys limit alice --model all --rate -1", exitUsage, "out of range")
		s.gets(http.StatusForbidden, first)
		s.expect("keys limit alice --model all", exitOK, "rate=50")
		s.expect("keys expire alice 0s", exitOK)
		s.gets(http.StatusUnauthorized, first)
		s.expect("keys list", exitOK, "alice expired")
		s.expect("keys expire alice never", exitOK)

		second := s.expect("keys rotate alice --grace 1h", exitOK)
		s.expect("keys limit alice --burst 9", exitOK, "burst=9,rate=50")
		s.gets(http.StatusOK, first, second)
		third := s.expect("keys rotate alice --grace 1h", exitOK)
		s.gets(http.StatusUnauthorized, first)
		s.gets(http.StatusOK, second, third)
		fourth := s.expect("keys rotate alice", exitOK)
		s.gets(http.StatusUnauthorized, second, third)

		s.expect("keys revoke alice", exitOK)
		for _, line := range []string{"limit alice --rate 1", "expire alice never", "rotate alice", "revoke nobody"} {
			s.expect("keys "+line, exitUsage)
		}
		s.gets(http.StatusOK, s.expect("keys create alice", exitOK))
		s.gets(http.StatusUnauthorized, fourth)
	})
}

func TestTeamAndPriceOperations(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		alice := s.expect("keys create alice", exitOK)
		s.expect("teams set research --budget 3", exitOK, "have a price: llama;", "budget of 3 includes this month's use so far", "again on 2000-02-01")
		s.expect("keys create bob --team reserch", exitUsage, "did you mean research?")
		bob := s.expect("keys create bob --team research --tokens-per-month 200M", exitOK, "200000000 tokens a month includes this month's use")
		s.gets(http.StatusForbidden, bob)
		s.expect("prices set llama --input 1", exitUsage, "needs both")
		s.expect("prices set lama --input 0 --output 0", exitOK, "did you mean llama?", "0 (free)")
		s.expect("prices remove lama", exitOK)
		s.expect("prices remove lama", exitUsage, "has no price")
		s.expect("prices set llama --input 500000 --output 1000000 -o json", exitOK, `{"result":`, "cached 500000")
		s.expect("routes list", exitOK, "no operator has set a route")

		s.expect("keys limit alice --team research", exitOK, "none research")
		s.gets(http.StatusOK, alice, bob)
		s.gets(http.StatusTooManyRequests, alice, bob)
		s.expect("teams remove research", exitUsage, "still has keys: alice, bob")
		s.expect("keys limit alice --team none", exitOK, "has left the team research")
		s.gets(http.StatusOK, alice)
		s.expect("teams set research --tokens-per-day 5M", exitOK, "budget=3,tokens_per_day=5000000")
		s.expect("teams set research --budget 4", exitOK, "budget of 4 includes this month's use")
		s.gets(http.StatusOK, bob)

		hasSurvived := func() {
			s.t.Helper()
			s.expect("teams list", exitOK, "research 1 budget=4,tokens_per_day=5000000")
			s.expect("prices list -o json", exitOK, `[{"model":"llama","input":500000,"cached":500000,"output":1000000,`)
			s.gets(http.StatusTooManyRequests, bob)
		}
		s.stop(s.first())
		s.startMembers()
		s.remove(scaffold.Dir(home.DefaultFleetDir).Keys().Changes()) // as if another operator had made the changes
		s.backUp()
		s.restoreFromNothing()
		hasSurvived()
		if !s.isFleet() {
			s.found(s.machines[:1])
			hasSurvived()
		}
		s.expect("teams set research --budget none", exitOK)
		s.gets(http.StatusOK, bob)
		s.expect("keys revoke bob", exitOK)
		s.expect("teams remove research", exitOK)
		s.expect("teams list -o json", exitOK, "[]")
	})
}

func TestDoubtfulAmountsAreRefusedWithTheCause(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	for line, cause := range map[string]string{
		"prices set m --input 0,20 --output 1": "has a comma",
		"prices set m --input 1 --output $5":   "currency sign",
		"prices set m --input --output 1":      "the shell took a $",
		"teams set t --budget -5":              "is negative",
		"teams set t --budget 0":               "write none",
		"keys create k --budget 00":            "not a plain number",
		"keys limit k --team=":                 "write none",
	} {
		if code, _, stderr := rhumb(t, strings.Fields(line)...); code != exitUsage || !strings.Contains(stderr, cause) {
			t.Errorf("rhumb %s: exit %d: %s", line, code, stderr)
		}
	}
}

func TestLimitThatIsUsedUpIsReported(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		s.expect("teams set lab", exitOK)
		s.gets(http.StatusOK, s.expect("keys create alice --team lab", exitOK))
		if r := s.run(s.first(), "keys limit alice --tokens-per-day 3"); r.code != exitOK || strings.Contains(r.stdout+r.stderr, "used up") {
			s.t.Errorf("a limit with room: %v", r)
		}
		s.expect("keys limit alice --tokens-per-day 2", exitOK, "today's tokens are used up for key alice,")
		s.expect("keys limit alice --tokens-per-month 1", exitOK, "this month's tokens are used up for key alice,")
		s.expect("teams set lab --tokens-per-day 1", exitOK, "today's tokens are used up for team lab,")
		s.expect("teams set lab --tokens-per-month 1", exitOK, "this month's tokens are used up for team lab,")
	})
}

func TestStatusReportsAGatewayWithoutActiveKeys(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		after := func(command string, want bool) {
			s.t.Helper()
			s.expect(command, exitOK)
			<-time.After(4 * time.Second)
			if got := s.expect("status", exitOK); strings.Contains(got, "Every client is refused") != want {
				s.t.Errorf("after %s, want a warning: %v\n%s", command, want, got)
			}
		}
		after("keys create alice", false)
		for _, row := range strings.Split(s.expect("keys list", exitOK), "\n")[1:] {
			if id := strings.Fields(row)[0]; id != "alice" { // rhumb init creates a key
				s.expect("keys revoke "+id, exitOK)
			}
		}
		after("keys disable alice", true)
		after("keys enable alice", false)
		after("keys revoke alice", true)
	})
}
