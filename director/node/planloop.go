package node

import (
	"context"
	"log/slog"
	"net/netip"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// settings is the planning loop's immutable configuration.
type settings struct {
	name string // director name
	geo  *geo.Map
	// correct lets measured RTTs override the locations in geo.
	correct bool
	ttl     time.Duration
	hold    time.Duration
	route   []netip.Addr
	servers []dnsserver.NameServer
	why     bool
	hosts   []director.Host
	static  map[string]string // see overridingRecords
	// awaitsPolicy is set while the director may lack signed rules, so that it must not route anyone.
	awaitsPolicy bool
	// awaitsRoute is set until a first host name of a redirector has been resolved.
	awaitsRoute bool
}

func (o *Options) settings() *settings {
	return &settings{
		name: o.Gossip.Name, geo: o.Geo, correct: o.Correct, ttl: o.TTL, hold: o.Hold, route: o.RouteAddrs, why: o.Why, hosts: o.hosts,
		static: overridingRecords(&o.Zone), servers: o.Zone.NS, awaitsRoute: len(o.RouteAddrs) == 0 && len(o.RouteHosts) > 0,
	}
}

// withMoves returns a copy of s with map corrections applied, if they are enabled.
func (s *settings) withMoves(moves []geo.Move) *settings {
	out := *s
	if s.correct {
		out.geo = s.geo.WithMoves(moves)
	}
	return &out
}

func (s *settings) controllerSettings() controller.Settings {
	ruled := slices.DeleteFunc(markPrimaryHosts(s.hosts), func(h director.Host) bool { return !h.Ruled() })
	return controller.Settings{Name: s.name, Cells: s.geo.Cells(), TTL: s.ttl, Hold: s.hold, Hosts: ruled}
}

// planLoop drives the controller and publishes a routingState for each plan. Other goroutines may use only state,
// pending, peers, metrics, watchdog and the controller's Decided method.
type planLoop struct {
	controller *controller.Controller
	snapshot   func() core.Snapshot
	followers  func() *roster.Index
	synced     func() bool // reports whether enough regions are known to route clients
	complete   func() bool // reports whether enough regions are known to answer NXDOMAIN for unknown names
	probes     func() []director.Probe
	overrides  func() []override.Override
	measured   func() controller.Measured
	surveyed   func() *clientstats.Result
	members    func() []gossip.Member // may be nil
	decided    demandCounter
	peers      peerQueue
	log        *slog.Logger
	metrics    *metrics
	onPlan     func(controller.Change)
	reason     func(*director.Verdict) string // explains a region's state in the log
	pending    atomic.Pointer[settings]       // settings for the next step, or nil

	set      *settings
	moves    []geo.Move // latest corrections to the GeoIP map
	labels   *labels
	names    names.Tracker
	peerList peerList
	contact  fleetContact
	gen      uint64
	rebuild  bool // the next state must rebuild its answers

	state    atomic.Pointer[routingState]
	watchdog admin.Watchdog
}

// run steps the controller every [controller.JudgeEvery] and on each probe or status notification, until ctx is
// canceled.
func (l *planLoop) run(ctx context.Context, probed, received <-chan struct{}, now func() time.Time) error {
	tick := wakeup.NewTicker(controller.JudgeEvery)
	defer tick.Stop()
	for {
		l.withRecover(func() { l.step(now()) })
		l.watchdog.Advance()
		select {
		case <-ctx.Done():
			return nil
		case <-probed:
		case <-received:
		case <-tick.C:
		}
	}
}

// withRecover runs step and recovers from panics. Bad data from a peer must not crash the director, which keeps
// serving the last good plan.
func (l *planLoop) withRecover(step func()) {
	defer func() {
		if cause := recover(); cause != nil {
			l.metrics.broken.Inc()
			l.log.Error("planning failed; keeping the previous plan", "cause", cause, "stack", string(debug.Stack()))
		}
	}()
	step()
}

// step feeds new inputs to the controller and publishes the plan, if it computes one.
func (l *planLoop) step(now time.Time) {
	if s := l.pending.Swap(nil); s != nil {
		l.applySettings(s)
	}
	overrides := l.overrides()
	snapshot, view := project(l.snapshot(), l.followers(), l.set.hosts, override.Stand(overrides, now).Holds, l.controller.Control().Known)
	l.correctMap(snapshot)
	if w := l.state.Load(); w != nil {
		w.answers.Asked(func(s answers.Key, cell core.CellID, times int64) { l.decided.count(s.Host, s.Model, cell, times) })
		if !w.synced && l.synced() {
			l.controller.Configure(l.set.controllerSettings()) // forces a plan, so that answers begin now and not up to a second later
		}
	}
	for _, other := range l.peers.take() {
		l.controller.Heard(now, other)
		l.peerList.hear(&other, now)
	}
	l.controller.Measured(byPlan(l.measured(), view))
	change, planned := l.controller.Step(now, snapshot, l.probes(), overrides)
	if !planned {
		return
	}
	for _, v := range change.Verdicts {
		level := slog.LevelInfo
		if v.State == director.Lost || v.State == director.Degraded {
			level = slog.LevelWarn
		}
		l.log.Log(context.Background(), level, "region health verdict changed", "region", v.Region, "from", v.Before.String(), "to", v.State.String(), "reason", l.reason(&v.Verdict))
	}
	if old := l.state.Load(); old != nil {
		logServiceChanges(l.log, old.table, change.Table)
	}
	l.updateContact(&change.Inputs, now)
	l.publish(snapshot, view, &change, now)
	l.metrics.planned(change.Table, change.Inputs.Latency)
	if l.onPlan != nil {
		l.onPlan(change)
	}
}

// applySettings switches to s, forcing a new plan and new answers.
func (l *planLoop) applySettings(s *settings) {
	l.set = s.withMoves(l.moves)
	l.controller.Configure(l.set.controllerSettings())
	for _, model := range l.labels.configure(s.hosts) {
		l.log.Warn("a configured host has the same DNS label as this model and replaces the model's DNS name", "model", model)
	}
	l.rebuild = true
}

// correctMap applies the latest RTT-based corrections to the GeoIP map, unless an operator has frozen the plan.
func (l *planLoop) correctMap(s core.Snapshot) {
	moves, changed := l.controller.Moves(l.surveyed(), s)
	if l.moves = moves; !changed || !l.set.correct {
		return
	}
	l.set, l.rebuild = l.set.withMoves(moves), true
	if l.controller.SetCells(l.set.geo.Cells()) {
		l.log.Info("routing client networks by measured RTT", "networks", len(moves))
	}
}

// publish builds and stores a new routing state.
func (l *planLoop) publish(s core.Snapshot, view *roster.View, change *controller.Change, now time.Time) {
	table := change.Table
	for _, model := range l.labels.update(s, table, view) {
		l.log.Warn("model has no DNS name", "model", model, "why", l.labels.refused[model])
	}
	w := &routingState{
		table: table, latency: change.Inputs.Latency, inputs: change.Inputs, geo: l.set.geo, moves: l.moves, settings: l.set, labels: l.labels.current(), view: view,
		route: withoutDead(l.set.route, l.contact.deadRedirectors), contact: l.contact, control: l.controller.Control(), capacityCaps: l.controller.Accounts(), synced: l.synced(), complete: l.complete(),
	}
	w.directory = l.updateNames(table, now)
	targets, old := l.labels.names(table, l.set.why), l.state.Load()
	if old != nil && !l.rebuild && old.sameAnswers(w, targets) {
		w.answers, w.names = old.answers, old.names
	} else {
		w.buildAnswers(targets, old)
		l.gen++
	}
	w.gen, l.rebuild = l.gen, false
	l.metrics.moved.Set(float64(w.geo.Moved()))
	l.metrics.built.Set(float64(w.geo.Built().Unix()))
	l.state.Store(w)
}
