package accounts

import (
	"context"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

var (
	billedAt = time.Date(2024, time.January, 1, 12, 0, 0, 0, time.UTC)
	// The key and the team have one name, and must still be counted apart.
	billedKey  = Account{Name: "research", Limits: quota.Limits{TokensPerMonth: 5000, Budget: 50 * budget.Unit}}
	billedTeam = Account{Name: "research", IsTeam: true, Limits: billedKey.Limits}
)

func openCounts(dir string, now time.Time) (*quotafile.Store, *Ledgers) {
	k := quotafile.New(quotafile.Options{
		Name:     "eu/a",
		Path:     filepath.Join(dir, "limits"),
		Now:      func() time.Time { return now },
		Logger:   slog.New(slog.DiscardHandler),
		Registry: prometheus.NewRegistry(),
	})
	return k, &Ledgers{Days: k.Ledger, Months: k.Months}
}

// TestWriteFixtures bills one request to the key and two to its team.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	k, ledgers := openCounts(*fixtureDir, billedAt)
	record := &usage.Record{Time: billedAt, Tokens: usage.Tokens{Input: 100, Output: 7}, Cost: 3 * budget.Unit}
	ledgers.Bill(billedAt, Payer{Key: billedKey, Team: billedTeam}, record)
	ledgers.Bill(billedAt, Payer{Team: billedTeam}, record)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := k.Run(stopped); err != nil {
		t.Fatal(err)
	}
}

func TestReleasedMonthlyCountsLoad(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		dir, now := t.TempDir(), billedAt.AddDate(0, 0, 20)
		if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata/released", release.Name()))); err != nil {
			t.Fatal(err)
		}
		_, ledgers := openCounts(dir, now)
		for account, requests := range map[Account]int64{billedKey: 1, billedTeam: 2} {
			want := []usage.Limit{
				{Name: "tokens_per_month", Used: requests * 107, Limit: 5000},
				{Name: "budget", Used: requests * int64(3*budget.Unit), Limit: int64(50 * budget.Unit)},
			}
			if got := ledgers.UsedThisMonth(now, account); !slices.Equal(got, want) {
				t.Errorf("%s: %+v has used %+v, want %+v", release.Name(), account, got, want)
			}
		}
	}
}
