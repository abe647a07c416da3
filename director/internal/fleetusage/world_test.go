package fleetusage

import (
	"bufio"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// world is a fleet of real stores and collectors, whose clock, membership and network a test controls. It runs in a
// synctest bubble, so that no timeout expires.
type world struct {
	t         *testing.T
	time      time.Time
	epoch     uint64
	agents    []*testAgent
	directors []*testDirector
	cutOff    core.RegionID
	served    []usage.Row
}

type testAgent struct {
	Agent
	dir     string // empty for a pod, whose disk vanishes with it
	store   *totals.Store
	handler http.Handler
}

type testDirector struct {
	*Collector // nil while it is down
	name, dir  string
}

func newWorld(t *testing.T, directors ...string) *world {
	w := &world{t: t, time: time.Date(2026, 11, 1, 1, 0, 0, 0, time.UTC)}
	for _, name := range directors {
		d := &testDirector{name: name, dir: t.TempDir()}
		w.directors = append(w.directors, d)
		w.startDirector(d)
	}
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) now() time.Time { return w.time }

func (w *world) pass(d time.Duration) { w.time = w.time.Add(d) }

func (w *world) up() []*testDirector {
	return slices.DeleteFunc(slices.Clone(w.directors), func(d *testDirector) bool { return d.Collector == nil })
}

func (w *world) members() (all []Agent) {
	for _, a := range w.agents {
		member := a.Agent
		member.Lost = a.Region == w.cutOff
		all = append(all, member)
	}
	return all
}

func (w *world) startDirector(d *testDirector) {
	d.Collector = New(totals.New(d.dir, w.now), Options{
		Now: w.now, Dial: w.dial, Agents: w.members,
		Directors: func() (names []string) {
			for _, other := range w.up() {
				if other != d {
					names = append(names, other.name)
				}
			}
			return names
		},
		Regions: func() (known []core.RegionID, synced bool) {
			for _, a := range w.agents {
				known = append(known, a.Region)
			}
			return known, true
		},
	})
	w.must(d.store.Maintain())
}

func (w *world) stopDirector(d *testDirector) {
	w.must(d.store.Maintain())
	d.Collector = nil
}

func (w *world) dial(_ context.Context, name string) (net.Conn, error) {
	var handler http.Handler
	for _, a := range w.agents {
		if a.Name == name {
			handler = a.handler
		}
	}
	for _, d := range w.up() {
		if d.name == name {
			handler = d.store
		}
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if r, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, r)
			_ = response.Result().Write(server)
		}
	}()
	return client, nil
}

// start starts an agent named REGION/NAME. It and the others of its region see each other.
func (w *world) start(name, dir string) *testAgent {
	w.pass(time.Second)
	w.epoch++
	region, _, _ := strings.Cut(name, "/")
	a := &testAgent{Agent: Agent{Name: name, Region: core.RegionID(region), Epoch: w.epoch}, dir: dir, store: totals.New("", w.now)}
	if dir != "" {
		var err error
		a.store, _, err = totals.Recover(totals.Series(a.file()), w.now, slog.New(slog.DiscardHandler))
		w.must(err)
	}
	a.store.Begin(name)
	w.must(a.store.Maintain())
	a.handler = a.store
	for _, peer := range w.agents {
		if peer.Region == a.Region {
			peer.store.Sight(name)
			a.store.Sight(peer.Name)
		}
	}
	w.agents = append(w.agents, a)
	w.watch()
	return a
}

func (a *testAgent) file() string { return filepath.Join(a.dir, "usage.jsonl") }

func (w *world) stop(a *testAgent) {
	a.Stopping = true
	w.must(a.store.Finish())
	w.watch()
	w.must(a.store.Close())
	w.kill(a)
}

func (w *world) kill(a *testAgent) {
	w.agents = slices.DeleteFunc(w.agents, func(other *testAgent) bool { return other == a })
}

func (w *world) retire(a *testAgent) {
	a.Drained = true
	w.up()[0].poll(w.t.Context())
	w.kill(a)
	w.watch()
}

func (w *world) copyOf(dir string) string {
	backup := w.t.TempDir()
	w.must(os.CopyFS(backup, os.DirFS(dir)))
	return backup
}

func (w *world) serve(a *testAgent, r usage.Record) {
	w.pass(time.Second)
	r.Time, r.Region, r.Pod, r.Outcome = w.time, string(a.Region), "p", usage.Served
	r.Run, r.Seq = a.store.Add(&r)
	row, _ := r.Row()
	w.served = append(w.served, row)
	if a.dir != "" {
		f, err := os.OpenFile(a.file(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		w.must(err)
		w.must(json.NewEncoder(f).Encode(r))
		w.must(f.Close())
	}
}

func (w *world) watch() {
	var reading sync.WaitGroup
	for _, d := range w.up() {
		d.watch(w.t.Context(), &reading)
		reading.Wait()
	}
}

func (w *world) poll() {
	w.pass(pollInterval)
	for _, d := range w.up() {
		d.poll(w.t.Context())
	}
}

// want polls, and checks each director's number of requests today and a part of its warnings, or that it has none.
func (w *world) want(requests int64, warning string) {
	w.t.Helper()
	w.poll()
	today := w.time.Format(time.DateOnly)
	for _, d := range w.up() {
		report, err := d.Report(w.t.Context(), usage.Query{Since: today, Until: today})
		w.must(err)
		got, warnings := append(report.Rows, usage.Row{})[0].Requests, strings.Join(report.Warnings, "\n")
		if got != requests || !strings.Contains(warnings, warning) || (warning == "") != (warnings == "") {
			w.t.Errorf("%s reports %d requests and %q, want %d and %q", d.name, got, warnings, requests, warning)
		}
	}
}
