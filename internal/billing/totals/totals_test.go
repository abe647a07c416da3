package totals

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// gateway is an agent's store with its usage file and clock.
type gateway struct {
	*Store
	t    testing.TB
	path string
	time time.Time
}

func newGateway(t testing.TB) *gateway {
	g := &gateway{t: t, path: filepath.Join(t.TempDir(), "usage.jsonl"), time: time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC)}
	g.start()
	return g
}

func (g *gateway) clock() time.Time { return g.time }

func (g *gateway) start() {
	var err error
	g.Store, _, err = Recover(Series(g.path), g.clock, slog.New(slog.DiscardHandler))
	must(g.t, err)
	g.Begin("")
	must(g.t, g.Save())
}

func (g *gateway) stop() {
	must(g.t, g.Finish())
	must(g.t, g.Close())
}

func (g *gateway) record() *usage.Record {
	g.time = g.time.Add(time.Second)
	return &usage.Record{Time: g.time, Key: "k", Team: "t", Pod: "p", Outcome: usage.Served, Cost: 1}
}

func (g *gateway) serve() {
	r := g.record()
	r.Run, r.Seq = g.Add(r)
	g.append(r)
}

func (g *gateway) append(r *usage.Record) {
	f, err := os.OpenFile(g.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	must(g.t, err)
	must(g.t, json.NewEncoder(f).Encode(r))
	must(g.t, f.Close())
}

func (g *gateway) sheetFiles() []string {
	files, _ := filepath.Glob(g.dir + "/*.gz")
	return files
}

// want checks the requests and cost from one period to another, and a part of the warnings or error, or that there is none.
func want(t *testing.T, s *Store, since, until period, requests int64, complaint string) {
	t.Helper()
	report, err := s.Report(usage.Query{Since: since.firstDay(), Until: until.lastDay()})
	got, said := append(report.Rows, usage.Row{})[0], strings.Join(report.Warnings, "\n")
	if err != nil {
		said = "refused: " + err.Error()
	}
	if got.Requests != requests || int64(got.Cost) != requests || !strings.Contains(said, complaint) || (complaint == "") != (said == "") {
		t.Errorf("%s to %s: got %+v and %q, want %d requests and %q", since, until, got, said, requests, complaint)
	}
}

func TestDaysBecomeMonthsAndExpire(t *testing.T) {
	g := newGateway(t)
	director, at := New("", g.clock), new(Cursor)
	for month := range 15 {
		for _, day := range []int{10, 20} {
			g.time = time.Date(2026, time.Month(1+month), day, 13, 0, 0, 0, time.UTC)
			g.serve()
		}
		if month%7 == 0 {
			must(t, g.Maintain())
			must(t, director.Copy(Source{"eu/a", "eu", g.Get}, at))
		}
	}
	g.stop()
	must(t, director.Copy(Source{"eu/a", "eu", g.Get}, at))
	must(t, director.Maintain())
	g.start() // reads all records again
	for _, s := range []*Store{g.Store, director} {
		want(t, s, "2026-02", "2027-03", 28, "")
		want(t, s, "2027-01-20", "2027-01-20", 1, "")
		want(t, s, "2026-12-15", "2027-03", 0, "refused: 2026-12 is more than 62 days ago")
		want(t, s, "2026-01", "2026-02", 2, "no longer kept")
		want(t, s, "2026-01", "2026-01", 0, "refused: the totals up to 2026-01")
	}
	if files := g.sheetFiles(); len(files) != 11+6 {
		t.Errorf("got %q, want 11 months and 6 days", files)
	}
}

func TestClockThatJumpsDestroysNothing(t *testing.T) {
	g := newGateway(t)
	g.serve()
	g.time = g.time.AddDate(10, 0, 0)
	g.serve()
	must(t, g.Maintain())
	g.time = g.time.AddDate(-10, 0, 0)
	g.serve()
	want(t, g.Store, "2026-01-10", "2026-01-10", 2, "")
}

func TestDamageIsRepairedOrNamed(t *testing.T) {
	for name, c := range map[string]struct {
		emptied  []string // patterns that follow the usage file's path
		requests int64
		warning  string
	}{
		"records":           {[]string{""}, 2, ""},
		"sheet":             {[]string{".totals.d/*.gz"}, 2, ""},
		"index":             {[]string{".totals.d/index.json"}, 2, "may be missing"},
		"records and sheet": {[]string{"", ".totals.d/*.gz"}, 0, "usage in 2026-01-10 is incomplete"},
		"everything":        {[]string{"", ".totals.d/*"}, 0, "may be missing"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGateway(t)
			g.serve()
			g.serve()
			g.stop()
			for _, pattern := range c.emptied {
				files, _ := filepath.Glob(g.path + pattern)
				for _, file := range files {
					must(t, os.Truncate(file, 0))
				}
			}
			g.start()
			want(t, g.Store, "2026-01", "2026-01", c.requests, c.warning)
		})
	}
}

func TestCrashIsNamedForItsDayOnly(t *testing.T) {
	g := newGateway(t)
	g.serve()
	g.time = g.time.AddDate(0, 0, 1)
	g.serve()
	must(t, g.Save())
	g.serve()
	g.start()
	want(t, g.Store, "2026-01-10", "2026-01-10", 1, "")
	want(t, g.Store, "2026-01-11", "2026-01-11", 2, "no final count")
}

func TestRecordsOfARollbackCountOnce(t *testing.T) {
	g := newGateway(t)
	g.serve()
	g.stop()
	g.append(g.record())
	for range 2 {
		g.start()
		want(t, g.Store, "2026-01", "2026-01", 2, "")
		g.stop()
	}
}

func TestTotalsWaitForTheDisk(t *testing.T) {
	g := newGateway(t)
	obstacle := filepath.Join(g.dir, "2026-01-10."+g.own+".gz.new")
	must(t, os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	g.Add(g.record())
	if g.Save() == nil {
		t.Fatal("the failure was not reported")
	}
	want(t, g.Store, "2026-01", "2026-01", 1, "")
	must(t, os.RemoveAll(obstacle))
	g.stop()
	g.start()
	want(t, g.Store, "2026-01", "2026-01", 1, "")
}

func TestAgentSpeaksOnlyForItsRegion(t *testing.T) {
	g := newGateway(t)
	director := New("", g.clock)
	for _, region := range []string{"eu", "us"} {
		r := g.record()
		r.Region = "another"
		g.Add(r)
		must(t, director.Copy(Source{region + "/a", region, g.Get}, new(Cursor)))
	}
	got, _ := director.Report(usage.Query{Since: "2026-01-01", Until: "2026-01-31", By: []string{"month", "region"}})
	if want := []usage.Row{{Month: "2026-01", Region: "eu", Requests: 1, Cost: 1}}; !slices.Equal(got.Rows, want) {
		t.Errorf("got %+v, want %+v", got.Rows, want)
	}
}

func TestFullSheetKeepsTheTeamsBill(t *testing.T) {
	g := newGateway(t)
	g.counter.tableLocked(sheetID{g.own, "2026-01-10"}).text = maxText
	g.serve()
	want(t, g.Store, "2026-01", "2026-01", 1, "")
	got, _ := g.Report(usage.Query{Since: "2026-01-01", Until: "2026-01-31", By: []string{"team", "key"}})
	if got.Rows[0] != (usage.Row{Team: "t", Key: otherKey, Requests: 1, Cost: 1}) || len(got.Warnings) != 1 {
		t.Errorf("got %+v, want the request under %s, and a warning", got, otherKey)
	}
}

// FuzzCopy checks that whatever a member sends leaves a store whose index is valid and whose counts are not negative.
func FuzzCopy(f *testing.F) {
	var rows table
	rows.add(usage.Row{Key: "k", Requests: 1, Input: 300}, new(usage.Lot))
	h, rest, _ := decodeHeader(bytes.NewReader(rows.encode("a", "2026-01-10").data))
	line, _ := json.Marshal(h)
	body, _ := io.ReadAll(rest)
	f.Add(`{"instance":"i","runs":{"a":{"weights":{"2026-01-10":301},"sheets":{"2026-01-10":301}}}}`, slices.Concat(line, []byte("\n"), body))
	f.Fuzz(func(t *testing.T, response string, plain []byte) {
		s := New("", time.Now)
		from := Source{"eu/a", "eu", func(target string) ([]byte, error) {
			if strings.HasPrefix(target, sheetPath) {
				return compress(plain), nil
			}
			return []byte(response), nil
		}}
		_ = s.Copy(from, new(Cursor))
		must(t, s.Maintain())
		for id, r := range s.runs {
			if !validID().MatchString(id) || !r.valid() || r.Region != "eu" {
				t.Errorf("got the run %q: %+v", id, r)
			}
		}
		report, _ := s.Report(usage.Query{Since: "0000-01-01", Until: "9999-12-31"})
		for _, row := range report.Rows {
			if _, c := split(row); slices.Min(c[:]) < 0 {
				t.Errorf("got %+v", row)
			}
		}
	})
}
