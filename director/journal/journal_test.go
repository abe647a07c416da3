package journal_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T, path string, most int64) *journal.Journal {
	t.Helper()
	return journal.New(path, most, slog.New(slog.DiscardHandler), func() { t.Error("it failed") })
}

// stop closes a journal that is not running.
func stop(t *testing.T, j *journal.Journal) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := j.Run(ctx); err != nil {
		t.Error(err)
	}
}

// TestReplayMatchesDrill records a failure drill with three directors and checks that each replayed decision has the same
// ID and candidates.
func TestReplayMatchesDrill(t *testing.T) {
	slowtest.SkipSlow(t, "it runs whole drills, each in one goroutine")
	t.Parallel()
	d, err := drills.Load("everything-at-once")
	if err != nil {
		t.Fatal(err)
	}
	replayPlans(t, d)
}

// TestReplayWithExploration replays a drill with exploration traffic.
func TestReplayWithExploration(t *testing.T) {
	slowtest.SkipSlow(t, "it runs whole drills, each in one goroutine")
	t.Parallel()
	d, err := simulations.Parse(t.Name(), []byte(`
for: 3m
warm: 60s
world:
  regions:
    - {name: sg, at: aws/ap-southeast-1, models: [{name: llama, pods: 24, slots: 24}]}
    - {name: jp, at: aws/ap-northeast-1, models: [{name: llama, pods: 24, slots: 24}]}
clients: {places: [{at: TW}], prefixes: 512, resolvers: [{kind: public-ecs, share: 1}], sdk: {reuse: 10s}}
load: [{fill: 0.25}]
`))
	if err != nil {
		t.Fatal(err)
	}
	if scouts := replayPlans(t, d); scouts == 0 {
		t.Error("no exploration decision was made")
	}
}

// replayPlans records and replays a drill, and returns the number of exploration decisions.
func replayPlans(t *testing.T, d *simulations.Drill) (scouts int) {
	t.Helper()
	type told struct {
		id, order string
		model     core.ModelName
		client    core.Client
	}
	var (
		journals []*journal.Journal
		tables   []*director.Table
		all      []map[uint64][]told // by director and table
	)
	folder := t.TempDir()
	for i := range d.World.Directors {
		journals = append(journals, open(t, filepath.Join(folder, fmt.Sprint(i)), 1<<30))
		all = append(all, map[uint64][]told{})
	}
	tables = make([]*director.Table, len(journals))
	decide := func(t *director.Table, m core.ModelName, c core.Client) (id, order string) {
		x, _ := director.Decide(t, m, c)
		if strings.Contains(x.Candidates[0].Reason, "possibly the nearest") {
			scouts++
		}
		for _, y := range x.Candidates {
			order += string(y.Region) + " "
		}
		return x.ID, order
	}
	decisions, made := 0, make([]int, len(journals))
	_, err := engine.Watch(t.Context(), d, &engine.Rhumb{}, engine.Observer{
		Planned: func(p engine.Planning) {
			tables[p.Director] = p.Table
			j := journals[p.Director]
			j.Planned(journal.Plan{Made: p.Now, Table: p.Table.Hash, In: p.Inputs, Trips: p.Measured.Trips, Reaches: p.Measured.Reaches})
			if made[p.Director]++; made[p.Director]%50 == 0 {
				if _, err := j.At(p.Now); err != nil { // forces a flush
					t.Fatal(err)
				}
			}
		},
		Answered: func(ns int, q engine.Question, a engine.Answer, ok bool) {
			if !ok {
				return
			}
			table := tables[ns]
			id, _ := decide(table, q.Model, q.Client)
			order := ""
			for _, i := range a.Regions {
				order += string(d.World.Regions[i].Name) + " "
			}
			all[ns][table.Hash] = append(all[ns][table.Hash], told{id, order, q.Model, q.Client})
			decisions++
			if len(all[ns][table.Hash]) == 1 {
				journals[ns].Told(journal.Decision{ID: id, Table: table.Hash, Model: q.Model, Client: q.Client})
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	plans, size := 0, int64(0)
	for ns, j := range journals {
		for _, decided := range all[ns] {
			_, p, err := j.Find(decided[0].id)
			if err != nil {
				t.Fatal(err)
			}
			replayPlans, isSame := p.Again()
			if !isSame {
				t.Fatalf("plan %016x was replayed as %016x", p.Table, replayPlans.Hash)
			}
			plans++
			for _, x := range decided {
				if id, order := decide(replayPlans, x.model, x.client); id != x.id || order != x.order {
					t.Fatalf("decision %s, to %s: replayed as %s, to %s", x.id, x.order, id, order)
				}
			}
		}
		info, err := os.Stat(filepath.Join(folder, fmt.Sprint(ns)))
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
		stop(t, j)
	}
	t.Logf("%d decisions from %d plans in %d KiB; %d for exploration, counted twice", decisions, plans, size>>10, scouts)
	return scouts
}

// plan returns a plan with one region at the given longitude.
func plan(at time.Time, lon int32) journal.Plan {
	in := director.Inputs{
		Snapshot: core.NewSnapshot([]core.Report{{Heard: at, Status: &core.Status{
			Agent: "eu/a", Region: "eu", Location: core.Location{Lon: lon},
			Endpoints: []core.Endpoint{{Scheme: "http", Host: "eu.test", Port: 80, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(lon)})}}},
			Models:    []core.ModelStatus{{Name: "llama", Slots: core.Slots(8), Pods: core.PodCounts{Ready: 1}}},
		}}}),
		Cells: []core.Cell{{ID: "GB", Known: true}, {ID: core.UnknownCell}}, TTL: 20 * time.Second,
	}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	in.Verdicts = director.Judge(in, at)
	t, _ := director.Plan(in, at)
	return journal.Plan{Made: at, Table: t.Hash, In: in}
}

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// TestJournalRotation checks rotation, the size limit and recovery from truncation.
func TestJournalRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "journal")
	const most = 64 << 10
	j := open(t, path, most)
	tell := func(n int) string {
		at := noon.Add(time.Duration(n) * time.Second)
		p := plan(at, int32(n%200))
		id := fmt.Sprintf("%016x", n)
		j.Planned(p)
		j.Told(journal.Decision{ID: id, At: at, Table: p.Table, Model: "llama", Client: core.Client{Cell: "GB"}, Region: "eu"})
		if _, _, err := j.Find(id); err != nil { // forces a flush
			t.Fatal(err)
		}
		return id
	}
	first, last := tell(0), ""
	for n := range 150 {
		last = tell(n + 1)
	}
	var size int64
	for _, name := range []string{path, path + ".old"} {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	if size > most+most/8 {
		t.Errorf("it has %d bytes", size)
	}
	if _, _, err := j.Find(first); !errors.Is(err, journal.ErrNone) {
		t.Errorf("the first is there yet: %v", err)
	}
	if p, err := j.At(noon.Add(140*time.Second + time.Millisecond)); err != nil || p.Table != plan(noon, 140).Table {
		t.Errorf("another plan was in force: %v", err)
	}
	if _, err := j.At(noon.Add(-time.Hour)); !errors.Is(err, journal.ErrNone) {
		t.Errorf("before all: %v", err)
	}
	stop(t, j)

	other := filepath.Join(t.TempDir(), "letter")
	if err := os.WriteFile(other, []byte("dear sir or madam"), 0o600); err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	misplaced := journal.New(other, most, slog.New(slog.NewTextHandler(&logged, nil)), func() {})
	misplaced.Told(journal.Decision{ID: "0123456789abcdef"})
	stop(t, misplaced)
	if text, _ := os.ReadFile(other); string(text) != "dear sir or madam" || !strings.Contains(logged.String(), "is not a journal") {
		t.Errorf("a letter is written over with %q, after the log %s", text, &logged)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, tail := range []string{"P", "Pxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", string(data[:100]), "\x00\x00"} {
		if err := os.WriteFile(path, append(data[:len(data):len(data)], tail...), 0o600); err != nil {
			t.Fatal(err)
		}
		j = open(t, path, most)
		if _, p, err := j.Find(last); err != nil {
			t.Errorf("behind %q: %v", tail, err)
		} else if _, isSame := p.Again(); !isSame {
			t.Errorf("behind %q: the replay gives another plan", tail)
		}
		next := tell(1000)
		if _, _, err := j.Find(next); err != nil {
			t.Errorf("after %q: %v", tail, err)
		}
		stop(t, j)
	}
}

// TestFlushInterval checks that entries are flushed within a second.
func TestFlushInterval(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "journal")
		j := open(t, path, 1<<20)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- j.Run(ctx) }()
		j.Planned(plan(noon, 1))
		<-time.After(1100 * time.Millisecond)
		synctest.Wait()
		if info, err := os.Stat(path); err != nil || info.Size() == 0 {
			t.Errorf("nothing is written: %v", err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
