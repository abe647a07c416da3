package main

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestPricesAreCorrected(t *testing.T) {
	onBothStores(t, func(s storeSuite) {
		const bill, correct = "usage --month 2000-01 --by team --strict", "prices set llama --input 500 --output 500 --since 2000-01"
		statusHas := func(text string, want bool) {
			s.t.Helper()
			<-time.After(4 * time.Second)
			if got := s.expect("status", exitOK); strings.Contains(got, text) != want {
				s.t.Fatalf("%q in the status: want %v\n%s", text, want, got)
			}
		}
		s.expect("teams set research", exitOK)
		alice := s.expect("keys create alice --team research", exitOK)
		s.gets(http.StatusOK, alice)
		statusHas("price", false)
		s.expect(bill, exitOK)

		s.expect("prices set other --input 400 --output 400", exitOK)
		s.expect(bill, exitFailed, `tokens of "llama" had no price`, "--since 2000-01-01")
		statusHas("no price\n  llama", true)
		s.expect("routes set chat llama", exitOK, "there is no price for llama")

		s.expect("prices set llama --input 500000 --output 500000", exitOK, "factor of 100")
		s.expect("prices set chat --input 400 --output 400", exitOK, "does not apply to requests served by llama")
		s.expect("teams set research --budget 2", exitOK)
		s.expect("keys limit alice --budget 0.9", exitOK)
		s.gets(http.StatusOK, alice)
		s.expect("teams set research --budget 1", exitOK, "used up for team research")
		statusHas("used up\n  key alice, team research", true)

		s.expect(correct+" --dry-run", exitOK, "2000-01 research 4 1 0.002")
		s.gets(http.StatusTooManyRequests, alice)
		s.expect(correct, exitOK, "2000-01 research 4 1 0.002")
		s.expect("status limits", exitOK, "0.002 of 1 ", "0.002 of 0.9 ") // with the request that came before the budgets
		s.gets(http.StatusOK, alice)
		s.expect(correct, exitOK, "no recorded cost changes", "made before")
		s.expect("prices set llama --input 1000 --output 1000", exitOK)
		s.gets(http.StatusOK, alice)
		statusHas("price", false)
		s.expect(bill, exitOK, "research 4 4 0 4 0 0.005", "llama since 2000-01-01 was corrected")

		s.stop(s.first())
		if !s.isFleet() {
			s.expect(correct, exitOK, "research 4 0.003 0.002")
			s.expect(bill, exitOK, "research 4 4 0 4 0 0.004")
			s.expect(bill+" "+s.first().home, exitOK, "research 4 4 0 4 0 0.004", "was corrected") // from the records
		}
		s.startMembers()
		s.expect(correct, exitOK)
		s.backUp()
		s.restoreFromNothing()
		if !s.isFleet() {
			s.found(s.machines[:1])
		}
		<-time.After(10 * time.Second)
		s.expect("usage --by team", exitOK, "research 4 4 0 4 0 0.004")
		s.expect("status limits", exitOK, "0.004 of 1 ")
	})
}
