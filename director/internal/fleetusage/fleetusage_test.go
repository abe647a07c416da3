package fleetusage

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReportSurvivesRestartsAndLosses(t *testing.T) {
	var seconds atomic.Int64
	now := func() time.Time { return time.Unix(1e9+seconds.Load(), 0) }
	var ledger atomic.Pointer[usage.Ledger] // nil for an agent that is too old to count usage
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		version, _ := strconv.ParseUint(r.FormValue("version"), 10, 64)
		if l := ledger.Load(); l != nil {
			_ = json.NewEncoder(w).Encode(l.Since(r.FormValue("run"), version))
		} else {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	var lost atomic.Bool
	c := New(Options{
		Now:     now,
		Regions: func() ([]regions.ID, bool) { return []regions.ID{"eu"}, true },
		Agents:  func() []Agent { return []Agent{{"eu/a", "eu", lost.Load()}} },
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
		},
	})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	defer running.Wait()
	defer stop()

	check := func(step string, requests int64, warning string) {
		t.Helper()
		seconds.Add(2)
		q, _ := usage.ParseQuery(map[string][]string{"by": {"region"}}, now())
		got := c.Report(ctx, q)
		if requests > 0 && (len(got.Rows) != 1 || got.Rows[0] != usage.Row{Region: "eu", Requests: requests}) {
			t.Errorf("%s: got %+v, want %d requests in eu", step, got.Rows, requests)
		}
		if all := strings.Join(got.Warnings, "\n"); !strings.Contains(all, warning) || warning == "" && all != "" {
			t.Errorf("%s: got warnings %q, want %q", step, all, warning)
		}
	}
	serve := func() {
		ledger.Load().Add(&usage.Record{Time: now(), Region: "forged", Pod: "p", Outcome: usage.Served})
	}

	check("old agent", 0, "does not count usage")
	ledger.Store(usage.NewLedger(""))
	serve()
	check("first request", 1, "")
	serve()
	check("second request", 2, "")

	saved := ledger.Load().All()
	ledger.Store(usage.NewLedger(saved.Ledger))
	ledger.Load().Merge(saved)
	serve()
	check("restart with a file", 3, "")

	ledger.Store(usage.NewLedger(""))
	serve()
	check("restart without a file", 4, "")

	ledger.Load().Add(&usage.Record{Time: now(), Region: "eu", Pod: "p", Outcome: usage.Served})
	check("another name of the region", 5, "")

	lost.Store(true)
	check("lost agent", 5, "eu/a after 2001-09-09T01:46:52Z is missing")
}

func TestRestartedDirectorWarnsUntilItKnowsTheAgents(t *testing.T) {
	for want, known := range map[string][]regions.ID{"has not heard from all agents": nil, "region eu is missing": {"eu"}} {
		c := New(Options{Now: time.Now, Agents: func() []Agent { return nil }, Regions: func() ([]regions.ID, bool) { return known, true }})
		c.poll(t.Context())
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // nothing would answer a request for another poll
		q, _ := usage.ParseQuery(nil, time.Now())
		if got := c.Report(ctx, q).Warnings; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got warnings %q, want %q", got, want)
		}
	}
}
