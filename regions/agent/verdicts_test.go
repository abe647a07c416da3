package agent

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestVerdictsAreLoggedOnceAndPassedOn(t *testing.T) {
	var log strings.Builder
	withoutTime := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.MessageKey {
			return slog.Attr{}
		}
		return a
	}}
	now, out, p := time.Unix(100, 0), false, pool.New(pool.DefaultOptions())
	v := &verdicts{
		pool: p, log: slog.New(slog.NewTextHandler(&log, withoutTime)), last: map[core.BackendID]standing{},
		setOut: func(_ core.PodID, _ core.ModelName, is bool) { out = is },
	}
	want := func(line string, wantOut bool) {
		t.Helper()
		now = now.Add(time.Second)
		p.Tick(now)
		v.update(now)
		v.update(now)
		if got := strings.TrimSpace(log.String()); got != line || out != wantOut {
			t.Errorf("logged %q with out=%v, want %q with out=%v", got, out, line, wantOut)
		}
		log.Reset()
	}
	check := func(c verdict.Checks) {
		p.SetChecks(now, "a", "m", c)
		v.follow(now, core.BackendID{Pod: "a", Model: "m"})
	}
	p.SetPods(now, []core.Pod{{ID: "a", Models: []core.PodModel{{Name: "m", Slots: 1}}}})
	want("", false)
	check(verdict.Checks{Finding: verdict.Passing})
	want("level=INFO pod=a model=m from=new to=ready verdict=serving", false)
	lease, _ := p.Claim(now, core.Query{Request: core.Request{Model: "m"}})
	want("", false) // being full is routine
	check(verdict.Checks{Finding: verdict.Unanswered, Since: now})
	want(`level=INFO pod=a model=m from=ready to=gone verdict=paused why="health checks time out, and it delivers nothing"`, true)
	lease.Progress().Mark()
	want(`level=INFO pod=a model=m from=gone to=ready verdict=serving why="busy: health checks time out, but it delivers tokens"`, false)
	check(verdict.Checks{Finding: verdict.LosingRequests})
	want(`level=WARN pod=a model=m from=ready to=ejected verdict=failing why="requests lose their connections"`, false)
}
