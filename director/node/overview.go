package node

import (
	"context"
	"log/slog"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/dashboard"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// sampleEvery is the interval at which statuses are sampled and the overview is renewed.
	sampleEvery = time.Second

	// After checking resilience, the director pauses for quietPause times as long as the check took, which limits the
	// check to 5% of a CPU in a fleet of any size. An event may have changed the result, so it shortens the pause to
	// eventPause times as long (25%). The pause is a multiple of minResiliencePause.
	quietPause         = 19
	eventPause         = 3
	minResiliencePause = 2 * time.Second
)

// dashboardState holds the data behind the dashboard's routes. A standalone agent uses only the first four fields.
type dashboardState struct {
	recorder overview.Recorder
	events   overview.Log
	onsets   overview.Onsets
	feed     *dashboard.Feed
	// read is signaled whenever an overview is built, and keeps the resilience check running.
	read       chan struct{}
	resilience atomic.Pointer[adminapi.Resilience] // nil while no client reads the overview
	backends   atomic.Pointer[backends.List]

	// whatIfMu is held while planning, so that what-if requests together use at most one CPU. It guards the fields below.
	whatIfMu    sync.Mutex
	whatIfState *routingState // the state from which whatIfs were computed
	whatIfs     map[core.RegionID]adminapi.WhatIf
}

// mount adds the page and the routes that directors and standalone agents share.
func (d *dashboardState) mount(m *admin.Mux, build func() *adminapi.Overview, warnings func() []adminapi.Finding) {
	d.feed = dashboard.NewFeed(func() any { return build() })
	dashboard.Mount(m)
	m.Handle("GET "+overviewPath, func(*http.Request) (any, error) { return d.feed.JSON() })
	m.HandleHTTP("GET /api/v1/stream", d.feed.Stream(m.Allows))
	m.Handle("GET /api/v1/events", func(r *http.Request) (any, error) { return d.events.Events(r.FormValue("region")), nil })
	m.Handle("GET /api/v1/warnings", func(*http.Request) (any, error) {
		texts := []string{} // never null in JSON
		for _, f := range warnings() {
			texts = append(texts, f.Title)
		}
		return texts, nil
	})
}

func (d *dashboardState) setBackends(list *backends.List) {
	d.backends.Store(new(list.Shared()))
	d.recorder.SetWaits(list.Pressure)
}

func (n *Node) mountDashboard(m *admin.Mux) {
	n.dashboard.read = make(chan struct{}, 1)
	n.dashboard.mount(m, n.overview, n.warnings)
	n.dashboard.feed.Register(n.opts.Registry)
	m.Handle("GET /api/v1/history", n.adminHistory)
	m.Handle("GET /api/v1/whatif", n.adminWhatIf)
	if n.opts.Demo != nil {
		m.Handle("POST /api/v1/demo", n.adminDemo)
	}
}

func (n *Node) overview() *adminapi.Overview {
	wakeup.Notify(n.dashboard.read)
	return n.assess(overview.Traffic)
}

// assess builds the overview. traffic describes the models, with or without their flows.
func (n *Node) assess(traffic func(*director.Table, *director.Inputs, []adminapi.Region) []adminapi.Traffic) *adminapi.Overview {
	d, w := &n.dashboard, n.loop.state.Load()
	o := &adminapi.Overview{
		Director: n.opts.Gossip.Name, Zone: strings.TrimSuffix(n.answerer.zone, "."), Time: n.opts.Now(), Planned: w.table.Made,
		Demo: n.opts.Demo != nil, Aliases: overview.Aliases(n.snapshot()), Regions: n.adminRegions(plannedEntries), Overrides: []adminapi.ActiveOverride{},
		Retired: retiredModels(w.table.Orders.Holds, n.gossip.Snapshot()), Resilience: d.resilience.Load(), LastEvent: d.events.Last(),
	}
	var failingPods []adminapi.Finding
	if list := d.backends.Load(); list != nil {
		o.Providers, o.LeftOut = list.Providers(), list.LeftOut
		o.Busy = overview.Busy(o, list)
		failingPods = overview.FailingPods(o, list.Pressure)
	}
	o.Models = traffic(w.table, &w.inputs, o.Regions)
	d.recorder.MarkMissed(o.Models)
	for _, x := range w.table.Orders.Holds {
		if !x.Retires() {
			o.Overrides = append(o.Overrides, adminapi.ActiveOverride{
				Action: string(x.Do), Region: string(x.Region), Description: x.String(), Owner: x.Owner, Reason: x.Reason, Expires: x.Expires,
			})
		}
	}
	for _, server := range w.settings.servers {
		x := adminapi.NameServer{Name: server.Name}
		for _, a := range server.Addrs {
			x.Addresses = append(x.Addresses, a.String())
		}
		o.NameServers = append(o.NameServers, x)
	}
	o.Members = n.gossip.Reports()
	o.Attention = overview.Attention(o, w.table, w.inputs.Cells, slices.Concat(n.findings(w), failingPods, overview.Members(o.Members)))
	w.noteSharers(o.Attention)
	d.onsets.Stamp(o.Attention, o.Time)
	return o
}

// findings returns the problems that the plan's regions and models do not show.
func (n *Node) findings(w *routingState) []adminapi.Finding {
	out := slices.Concat(n.warnings(), directorFindings(n.gossip.Members(), w.settings.servers, w.contact.deadRedirectors, n.expiredDirectors(), n.opts.Now()))
	if w.complete {
		out = append(out, overview.Hosts(w.table, w.view, w.settings.hosts)...)
		out = append(out, overview.Unlocated(w.table, &w.inputs.Demand)...)
		out = append(out, overview.WeightsDiffer.Warnings(w.directory.DifferingWeights(w.inputs.Snapshot))...)
	}
	return out
}

// ReloadFailed records that a new configuration could not be loaded or applied, for the event log and the dashboard.
func (n *Node) ReloadFailed(err error) { n.dashboard.reloaded(n.log, n.opts.Now(), err) }

// reloaded records the result of a reload as an event, and among the problems of the daemon that log belongs to.
func (d *dashboardState) reloaded(log *slog.Logger, now time.Time, err error) {
	d.events.Reloaded(now, err)
	diagnostics.Reloaded(log, err)
}

// adminHistory serves ?region=ID&model=NAME.
func (n *Node) adminHistory(r *http.Request) (any, error) {
	region, model := core.RegionID(r.URL.Query().Get("region")), core.ModelName(r.URL.Query().Get("model"))
	if region == "" || model == "" {
		return nil, admin.Invalid("want a region and a model, like ?region=eu-west&model=llama")
	}
	if err := n.validateOverrideTarget(&override.Override{Region: region, Model: model}); err != nil && region != overview.All {
		return nil, err
	}
	return n.dashboard.recorder.History(region, model, n.opts.Now()), nil
}

// adminWhatIf serves ?region=ID. Requests for the same region share one result per plan.
func (n *Node) adminWhatIf(r *http.Request) (any, error) {
	d, region := &n.dashboard, core.RegionID(r.URL.Query().Get("region"))
	if region == "" {
		return nil, admin.Invalid("want a region, like ?region=eu-west")
	}
	d.whatIfMu.Lock()
	defer d.whatIfMu.Unlock()
	if err := r.Context().Err(); err != nil {
		return nil, err // the client gave up while it waited
	}
	w := n.loop.state.Load()
	if w.table.Place(region) == nil {
		return nil, unknown("region", string(region), regionNames(w.table))
	}
	if d.whatIfState != w {
		d.whatIfState, d.whatIfs = w, map[core.RegionID]adminapi.WhatIf{}
	}
	if _, cached := d.whatIfs[region]; !cached {
		d.whatIfs[region] = overview.WhatIf(&w.inputs, n.peaks.figures().loads, w.table.Made, region)
	}
	return d.whatIfs[region], nil
}

func (n *Node) adminDemo(r *http.Request) (any, error) {
	var in adminapi.DemoAction
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	if err := n.opts.Demo(r.Context(), in); err != nil {
		return nil, admin.Invalid("%w", err)
	}
	return in, nil
}

// sampleLoop records the regions' statuses and renews the overview until ctx is canceled.
func (n *Node) sampleLoop(ctx context.Context) error {
	for range wakeup.Every(ctx, sampleEvery) {
		n.dashboard.recorder.Sample(n.snapshot(), n.opts.Now())
		n.loop.withRecover(func() { n.assess(overview.Loads) }) // notes when findings begin, whether or not anybody reads them
		n.dashboard.feed.Expire()
	}
	return nil
}

// resilienceLoop repeats the resilience check for as long as a client reads the overview, until ctx is canceled.
func (n *Node) resilienceLoop(ctx context.Context) error {
	d := &n.dashboard
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Minute):
			d.resilience.Store(nil) // a later reader must not get an outdated result
			continue
		case <-d.read:
		}
		began, lastEvent := time.Now(), d.events.Last()
		n.checkResilience(ctx)
		took := time.Since(began)
		for paused, pause := time.Duration(0), quietPause*took; paused <= pause; paused += minResiliencePause {
			if !wakeup.Sleep(ctx, minResiliencePause) {
				return nil
			}
			if d.events.Last() != lastEvent {
				pause = eventPause * took
			}
		}
	}
}

// checkResilience recovers from a panic in the planner, as the planning loop does, so that the director keeps serving.
func (n *Node) checkResilience(ctx context.Context) {
	var result *adminapi.Resilience
	defer func() {
		n.dashboard.resilience.Store(result)
		if cause := recover(); cause != nil {
			n.log.Error("resilience check failed", "cause", cause, "stack", string(debug.Stack()))
		}
	}()
	w := n.loop.state.Load()
	result = overview.Resilience(ctx, &w.inputs, n.peaks.figures().loads, w.table.Made)
}
