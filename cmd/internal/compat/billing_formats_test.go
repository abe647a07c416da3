package compat

import (
	"encoding/json"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestBillingFormats checks durable totals, teams and prices. Package regions/tenants/accounts checks monthly counts.
func TestBillingFormats(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, r := range releasesSince(v050) {
		r.checkFormat(t, "totals", readTotals)
		r.checkFormat(t, "fleet-book", readFleetBook)
		r.checkFormat(t, "gateway-book", func(t *testing.T, f *facts) { readGatewayBook(t, f, bin) })
	}
}

func writeBillingFormats(t *testing.T, bin string) {
	writeTotals(t)
	writeFleetBook(t)
	writeGatewayBook(t, bin)
}

func recoverAgentTotals(dir string, now func() time.Time) *totals.Store {
	s, _, err := totals.Recover(totals.Series(filepath.Join(dir, "usage.jsonl")), now, slog.New(slog.DiscardHandler))
	check(err)
	return s
}

func directorTotalsIn(dir string) string {
	return filepath.Join(dir, "director.state"+totals.DirectorSuffix)
}

// copyTotals fills a director's store from the agent that get stands for.
func copyTotals(to *totals.Store, get func(target string) ([]byte, error)) {
	check(to.Copy(totals.Source{Agent: "eu/a", Region: "eu", Get: get}, new(totals.Cursor)))
}

// resourceOf returns the parts of a request for totals that select the response.
func resourceOf(target string) string {
	u := must(url.Parse(target))
	return strings.TrimSpace(u.Path + " " + u.Query().Get("run") + " " + u.Query().Get("period"))
}

// writeTotals stores the totals of an agent, a director's copy, and the responses that made the copy. The agent's first
// run is old enough to be kept by month. Its last has a gap, and has not finished. No records remain to rebuild from.
func writeTotals(t *testing.T) {
	dir, now := t.TempDir(), written.Add(-4*month)
	beginRun := func() *totals.Store {
		s := recoverAgentTotals(dir, func() time.Time { return now })
		s.Begin("eu/a")
		s.Add(&usage.Record{
			Time: now, Key: "alice", Team: "research", Model: "llama", Region: "eu", Pod: "p", Outcome: usage.Served,
			Tokens: usage.Tokens{Input: 100, Cached: 20, Output: 7}, Cost: 12345,
		})
		s.Add(&usage.Record{
			Time: now, Key: "bob", Model: "tuned", Region: "eu", Provider: "hosted", Outcome: usage.Interrupted,
			Tokens: usage.Tokens{Input: 30, Output: 4, Estimated: true}, Cost: 678,
		})
		return s
	}
	for ; now.Before(written); now = now.Add(2 * month) {
		earlier := beginRun()
		check(earlier.Finish())
		check(earlier.Close())
	}
	last := beginRun()
	last.NoteUncounted(now.Add(-time.Minute))
	check(last.Maintain())
	storeTotals(last, dir, "totals")
}

// storeTotals closes the agent's store in dir. It saves that store, a director's copy, and the responses that made the copy.
func storeTotals(agent *totals.Store, dir, name string) {
	director, responses := totals.New(directorTotalsIn(dir), clock), map[string][]byte{}
	copyTotals(director, func(target string) ([]byte, error) {
		body, err := agent.Get(target)
		responses[resourceOf(target)] = body
		return body, err
	})
	check(director.Close())
	check(agent.Close())
	packTree(dir, name+".tree")
	writeFile(name+"-responses.json", must(json.MarshalIndent(responses, "", "  ")))
}

// loadTotals returns a store for each of the forms that storeTotals has saved.
func loadTotals(t *testing.T, name string) map[string]*totals.Store {
	dir := unpackTree(t, name+".tree")
	agent, director, copied := recoverAgentTotals(dir, clock), totals.New(directorTotalsIn(dir), clock), totals.New("", clock)
	check(director.Save()) // loads the directory
	var responses map[string][]byte
	check(json.Unmarshal(readFile(name+"-responses.json"), &responses))
	copyTotals(copied, func(target string) ([]byte, error) { return responses[resourceOf(target)], nil })
	return map[string]*totals.Store{"agent": agent, "director": director, "copied": copied}
}

func readTotals(t *testing.T, f *facts) {
	stores := loadTotals(t, "totals")
	f.add("agent.ledger", stores["agent"].Ledger)
	for name, s := range stores {
		for period, since := range map[string]string{"month": "2023-09-01", "day": "2024-01-01"} {
			by := []string{period, "key", "team", "model", "region"}
			report := must(s.Report(usage.Query{Since: since, Until: "2024-01-01", By: by}))
			f.add(name+"."+period+".rows", report.Rows)
			f.add(name+"."+period+".warnings", len(report.Warnings))
		}
		var offer struct{ Runs map[string]totals.Run }
		check(json.Unmarshal(must(s.Get(totals.Prefix+"offer")), &offer))
		f.add(name+".runs", offer.Runs)
		check(s.Close())
	}
}

func writeFleetBook(t *testing.T) {
	changes := []changeset.Change{
		{Kind: budget.TeamKind, Name: "research"},
		{Kind: budget.PriceKind, Name: budget.Item{Model: "llama", Provider: "hosted"}.String()},
		{Kind: budget.TeamKind, Name: "removed", Remove: true},
		{Kind: budget.PriceKind, Name: "removed", Remove: true},
	}
	check(changes[0].SetRecord(*sample[budget.Team]()))
	check(changes[1].SetRecord(*sample[budget.Price]()))
	storeChanges(t, "book.json", "book.changes", changes)
}

func readFleetBook(t *testing.T, f *facts) {
	loadChanges(t, f, "book.json", "book.changes", map[string]any{budget.TeamKind: new(budget.Team), budget.PriceKind: new(budget.Price)})
}

// writeGatewayBook stores a state directory with prices, a team, and a key of that team.
func writeGatewayBook(t *testing.T, bin string) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	run(t, bin, "prices", "set", "llama", "--input", "0.20", "--cached", "0.02", "--output", "0.60")
	run(t, bin, "prices", "set", "llama", "--provider", "hosted", "--input", "0.90", "--output", "1.10")
	run(t, bin, "teams", "set", "research", "--budget", "500", "--tokens-per-month", "900M")
	token := run(t, bin, "keys", "create", "alice", "--team", "research", "--budget", "50", "--tokens-per-month", "200M")
	writeFile("book.token", []byte(strings.TrimSpace(token)))
	packTree(dir, "book.tree")
}

func readGatewayBook(t *testing.T, f *facts, bin string) {
	dir := unpackTree(t, "book.tree")
	t.Setenv(home.Variable, dir)
	f.add("keys", listedKeys(dir))
	for _, command := range []string{"teams", "prices"} {
		var rows []map[string]any
		check(json.Unmarshal([]byte(run(t, bin, command, "list", "-o", "json")), &rows))
		for i, row := range rows {
			for field, value := range row {
				f.addf("%s[%d].%s = %v", command, i, field, value)
			}
		}
	}
	f.add("withoutKey", serveOnce(t, bin, "book.token")) // the key is refused unless its team and the price load
}
