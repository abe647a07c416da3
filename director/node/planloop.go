package node

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/census"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// settings are what of the configuration worlds are made by; they are replaced
// whole.
type settings struct {
	name string // the director's
	geo  *geo.Map
	// correct has networks that are measured to be elsewhere than the map has them be there.
	correct bool
	ttl     time.Duration
	hold    time.Duration
	route   []netip.Addr
	why     bool
	hosts   []Host
}

func (o *Options) settings() *settings {
	return &settings{name: o.Gossip.Name, geo: o.Geo, correct: o.Correct, ttl: o.TTL, hold: o.Hold, route: o.RouteAddrs, why: o.Why, hosts: o.Hosts}
}

// with are the same with networks moved, if that is wanted.
func (s *settings) with(moves []geo.Move) *settings {
	out := *s
	if s.correct {
		out.geo = s.geo.WithMoves(moves)
	}
	return &out
}

// mind is what of them the mind goes by.
func (s *settings) mind() mind.Settings {
	ruled := slices.DeleteFunc(speaking(s.hosts), func(h Host) bool { return !h.Ruled() })
	return mind.Settings{Name: s.name, Cells: s.geo.Cells(), TTL: s.ttl, Hold: s.hold, Hosts: ruled}
}

// worlds are made of each new plan, and swapped in whole. Only its own goroutine touches
// them, but for world and the mind's Decided.
type worlds struct {
	mind     *mind.Mind
	snapshot func() regions.Snapshot
	heard    func() bool // enough of the fleet to choose among it
	complete func() bool // enough to deny what is not there
	probes   func() []director.Probe
	orders   func() []override.Override
	measured func() mind.Measured
	surveyed func() *census.Result
	decided  decided
	said     said // by other directors
	log      *slog.Logger
	metrics  *metrics
	onPlan   func(mind.Change)
	wanted   atomic.Pointer[settings] // to change over to at the next step; nil if none

	set    *settings
	found  *census.Result // taken over last
	moves  []geo.Move     // by that
	labels *labels
	gen    uint64
	fresh  bool // the next world shares no answers with the last

	world atomic.Pointer[world]
}

// run judges every [mind.JudgeEvery] and when a probe or a status is news, and plans
// each [mind.PlanEvery] and when a judgement finds that what the plan rests on has
// changed, until ctx ends.
func (ws *worlds) run(ctx context.Context, probed, heard <-chan struct{}, now func() time.Time) error {
	tick := time.NewTicker(mind.JudgeEvery)
	defer tick.Stop()
	for {
		ws.survive(func() { ws.step(now()) })
		select {
		case <-ctx.Done():
			return nil
		case <-probed:
		case <-heard:
		case <-tick.C:
		}
	}
}

// survive runs a step. Should what others say ever break it, the last good plan
// goes on answering: no data may end the process that all clients depend on.
func (ws *worlds) survive(step func()) {
	defer func() {
		if cause := recover(); cause != nil {
			ws.metrics.broken.Inc()
			ws.log.Error("planning failed; keeping the previous plan", "cause", cause, "stack", string(debug.Stack()))
		}
	}()
	step()
}

// step has the mind take a step, and makes a world of its plan, if there is a new one.
func (ws *worlds) step(now time.Time) {
	if s := ws.wanted.Swap(nil); s != nil {
		ws.change(s)
	}
	snapshot := ws.snapshot()
	ws.place(snapshot)
	if w := ws.world.Load(); w != nil {
		w.answers.Asked(func(s answers.Key, cell regions.CellID, times int64) { ws.decided.of(s.Host, s.Model, cell, times) })
	}
	for _, other := range ws.said.take() {
		ws.mind.Heard(now, other)
	}
	ws.mind.Measured(ws.measured())
	change, planned := ws.mind.Step(now, snapshot, ws.probes(), ws.orders())
	if !planned {
		return
	}
	for _, v := range change.Verdicts {
		ws.log.Info("verdict", "region", v.Region, "from", v.Before, "to", v.State, "reason", v.Reason)
	}
	ws.publish(snapshot, &change)
	ws.metrics.planned(change.Table, change.Inputs.Latency)
	if ws.onPlan != nil {
		ws.onPlan(change)
	}
}

// change changes over to new settings. The next step plans with them, and no
// answer of before is given again.
func (ws *worlds) change(s *settings) {
	ws.set = s.with(ws.moves)
	ws.mind.Configure(ws.set.mind())
	for _, model := range ws.labels.configure(s.hosts) {
		ws.log.Warn("model lost its DNS name to a configured host with the same label", "model", model)
	}
	ws.fresh = true
}

// place has the map say of networks what is measured by now, or was before that is held.
func (ws *worlds) place(s regions.Snapshot) {
	found := ws.surveyed()
	if found == ws.found || len(s.Reports) == 0 || ws.mind.Held() {
		return
	}
	before := ws.moves
	ws.found, ws.moves = found, movesOf(found, ws.mind.Distances(s))
	if !ws.set.correct || slices.Equal(ws.moves, before) {
		return
	}
	cells := ws.set.geo.Cells()
	ws.set, ws.fresh = ws.set.with(ws.moves), true
	// Networks come and go all the time, cells seldom: only for these is the earth measured anew.
	if !slices.EqualFunc(cells, ws.set.geo.Cells(), func(a, b regions.Cell) bool { return a.ID == b.ID && a.Location == b.Location }) {
		ws.log.Info("routing client networks by measured RTT", "networks", len(ws.moves))
		ws.mind.Configure(ws.set.mind())
	}
}

// publish swaps the new world in.
func (ws *worlds) publish(s regions.Snapshot, change *mind.Change) {
	table := change.Table
	ws.labels.forget(table)
	for _, model := range ws.labels.learn(s) {
		ws.log.Warn("model has no DNS name", "model", model, "why", ws.labels.refused[model])
	}
	w := &world{
		table: table, latency: change.Inputs.Latency, inputs: change.Inputs, geo: ws.set.geo, labels: maps.Clone(ws.labels.byLabel),
		route: ws.set.route, control: ws.mind.Control(), credit: ws.mind.Accounts(), learnt: ws.labels.learnt(), synced: ws.heard(), complete: ws.complete(),
	}
	targets, old := ws.labels.names(table, ws.set.why), ws.world.Load()
	if old != nil && !ws.fresh && old.answersAs(w, targets) {
		w.answers, w.names = old.answers, old.names
	} else {
		w.say(targets, old)
		ws.gen++
	}
	w.gen, ws.fresh = ws.gen, false
	ws.metrics.moved.Set(float64(w.geo.Moved()))
	ws.metrics.built.Set(float64(w.geo.Built().Unix()))
	ws.world.Store(w)
}
