package fleetusage

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReportIsWholeOrNamesTheGap(t *testing.T) {
	for name, scenario := range map[string]func(*world, *testAgent){
		"cut off": func(w *world, a *testAgent) {
			w.cutOff = "eu"
			w.serve(a, usage.Record{})
			w.want(1, "eu/a after 2026-11-01T01:00:32Z is missing: it is unreachable")
			w.cutOff = ""
			w.want(2, "")
		},
		"killed": func(w *world, a *testAgent) {
			w.kill(a)
			w.start("eu/b", "")
			w.want(1, "eu/a from 2026-11-01T01:00:32Z to 2026-11-01T01:01:03Z may be missing")
			w.pass(24 * time.Hour)
			w.want(0, "")
		},
		"slow while it stops": func(w *world, a *testAgent) {
			a.handler = http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
				<-time.After(3 * time.Second)
				a.store.ServeHTTP(out, r)
			})
			w.serve(a, usage.Record{})
			w.stop(a)
			w.want(2, "")
		},
		"never reached": func(w *world, _ *testAgent) {
			w.cutOff = "eu"
			w.stop(w.start("eu/brief", ""))
			w.cutOff = ""
			w.want(1, "agent eu/brief from")
		},
		"revoked without a drain": func(w *world, a *testAgent) {
			w.kill(a)
			w.watch()
			w.want(1, "no final count")
		},
		"restored": func(w *world, a *testAgent) {
			backup := w.copyOf(a.dir)
			w.serve(a, usage.Record{})
			w.stop(a)
			w.serve(w.start(a.Name, backup), usage.Record{})
			w.want(3, "")
		},
		"disk moved to another region": func(w *world, a *testAgent) {
			w.stop(a)
			w.serve(w.start("us/a", a.dir), usage.Record{})
			w.want(2, "")
		},
		"agent's totals deleted": func(w *world, a *testAgent) {
			w.stop(a)
			w.must(os.RemoveAll(a.file() + totals.DirSuffix))
			w.must(os.Remove(a.file() + totals.LedgerSuffix))
			w.start(a.Name, a.dir)
			w.want(1, "")
		},
		"director's disk lost": func(w *world, _ *testAgent) {
			w.directors[0].dir = w.t.TempDir()
			w.startDirector(w.directors[0])
			w.want(1, "usage before 2026-11-01T01:00:32Z may be missing")
		},
		"director's sheet damaged": func(w *world, _ *testAgent) {
			w.must(w.directors[0].store.Save())
			sheets, _ := filepath.Glob(filepath.Join(w.directors[0].dir, "*.gz"))
			w.must(os.Truncate(sheets[0], 30))
			w.want(0, "it is damaged")
			w.want(1, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w := newWorld(t, "ns1")
				a := w.start("eu/a", t.TempDir())
				w.serve(a, usage.Record{})
				w.want(1, "")
				scenario(w, a)
			})
		})
	}
}

func TestImportedLedgerIsCountedOnce(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, "ns1")
		stopped := &testAgent{dir: t.TempDir()}
		rows := []usage.Row{{Day: w.time.UTC().Format(time.DateOnly), Region: "former-name", Requests: 2}}
		saved, _ := json.Marshal(map[string]any{"format": 1, "ledger": "imported", "rows": rows})
		w.must(os.WriteFile(stopped.file()+totals.LedgerSuffix, saved, 0o600))
		for _, requests := range []int64{3, 4} {
			a := w.start("eu/a", stopped.dir)
			w.serve(a, usage.Record{})
			w.want(requests, "")
			w.stop(a)
		}
	})
}

func TestDirectorCopiesWhatAnAgentRebuildsFromItsRecords(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, "ns1")
		w.cutOff = "eu"
		lost := w.start("eu/a", t.TempDir())
		w.serve(lost, usage.Record{})
		w.kill(lost)
		w.must(os.RemoveAll(lost.file() + totals.DirSuffix))
		w.must(os.Remove(lost.file() + totals.LedgerSuffix))
		w.cutOff = ""
		w.start(lost.Name, lost.dir)
		w.want(1, "no final count")
	})
}

// Records without a run are from release 0.4.0 or earlier. A director may have them under the ID of their lost ledger.
func TestOldRecordsWithoutTheirLedgerAreNamedAsAGap(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, "ns1")
		stopped := &testAgent{dir: t.TempDir()}
		record, _ := json.Marshal(usage.Record{Time: w.time, Region: "eu", Pod: "p", Outcome: usage.Served})
		w.must(os.WriteFile(stopped.file(), append(record, '\n'), 0o600))
		w.start("eu/a", stopped.dir)
		w.want(0, "eu/a in 2026-11-01 is incomplete")
	})
}

func TestRestartedDirectorWarnsUntilItKnowsTheAgents(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		for want, known := range map[string][]core.RegionID{"has not heard from all agents": nil, "region eu is missing": {"eu"}} {
			c, _ := fakeFleet(nil, known...)
			c.poll(t.Context())
			q, _ := usage.ParseQuery(nil, time.Now())
			if got, _ := c.Report(t.Context(), q); len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], want) {
				t.Errorf("got warnings %q, want %q", got.Warnings, want)
			}
		}
	})
}
