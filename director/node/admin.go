package node

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
)

func ms(m core.Micros) float64        { return float64(m) / 1000 }
func slots(m core.MilliSlots) float64 { return float64(m) / 1000 }
func degrees(d int32) float64         { return float64(d) / 1e6 }

// isKeyless reports whether the fleet serves clients without keys. While no agent reports, what the director has stored decides.
func (n *Node) isKeyless() bool {
	reports := n.gossip.Snapshot().Reports
	if len(reports) == 0 {
		changes, _ := n.gossip.ChangeSet()
		return changes.Len() == 0 && n.totals.IsEmpty()
	}
	return !slices.ContainsFunc(reports, func(r core.Report) bool { return !r.Status.Access.Open })
}

func (n *Node) adminMux() *admin.Mux {
	m := admin.NewMux(n.opts.Registry, n.Ready, n.log)
	m.HandleProfiles()
	m.OpenWhile(n.isKeyless)
	operator.Mount(m, n.gossip)
	n.mountDashboard(m)
	for path, read := range n.accessReads() {
		if path != overviewPath { // which the dashboard has mounted
			m.Handle("GET "+path, read)
		}
	}
	m.Handle("GET /api/v1/models", func(*http.Request) (any, error) { return n.adminPlan().Services, nil })
	m.Handle("GET /api/v1/plan", func(*http.Request) (any, error) { return n.adminPlan(), nil })
	m.Handle("GET /api/v1/explain", n.adminExplain)
	m.Handle("GET /api/v1/decisions/{id}", n.adminReplay)
	m.Handle("GET /api/v1/answers", n.adminAnswers)
	m.Handle("GET /api/v1/shadow", n.adminShadow)
	m.Handle("GET /api/v1/peaks", n.adminPeaks)
	m.Handle("GET /api/v1/preflight", n.adminPreflight)
	m.Handle("GET /api/v1/overrides", n.adminOverrides)
	m.Handle("POST /api/v1/overrides", n.adminOverride)
	m.Handle("GET /api/v1/challenges", func(*http.Request) (any, error) { return n.adminChallenges(), nil })
	m.Handle("POST /api/v1/challenges", n.adminChallenge)
	m.Handle("GET /api/v1/usage", n.adminUsage)
	m.Handle("GET /api/v1/usage/preview", n.adminPreview)
	m.Handle("GET /api/v1/requests", askAgents(n, n.usage.Requests))
	m.Handle("GET /api/v1/activity", askAgents(n, n.usage.Activity))
	m.Handle("GET /api/v1/verdicts", askAgents(n, n.usage.Verdicts))
	m.Handle("POST /api/v1/backends/probe", n.adminProbe)
	m.Handle("GET /api/v1/clients", func(*http.Request) (any, error) { return n.adminClients(), nil })
	m.Handle("GET /api/v1/members", func(*http.Request) (any, error) {
		out := []adminapi.Member{}
		for _, x := range n.gossip.Members() {
			out = append(out, adminapi.Member{
				Name: x.Name, Role: string(x.Role), Region: string(x.Region), Addr: x.Addr.String(),
				State: string(x.State), Since: x.Since, Linked: x.Linked,
			})
		}
		return out, nil
	})
	return m
}

const overviewPath = "/api/v1/overview"

// accessReads returns the paths against which commands check keys, teams, prices and routes. Jobs may read them too.
func (n *Node) accessReads() map[string]admin.Handler {
	return map[string]admin.Handler{
		overviewPath:             func(*http.Request) (any, error) { return n.dashboard.feed.JSON() },
		adminapi.ZonePath:        n.adminZone,
		adminapi.ZonePreviewPath: n.adminZonePreview,
		"/api/v1/regions":        func(*http.Request) (any, error) { return n.adminRegions(allEntries), nil },
		"/api/v1/names":          func(*http.Request) (any, error) { return n.loop.state.Load().directory.Summaries(), nil },
		"/api/v1/limits":         askAgents(n, n.usage.Limits),
		"/api/v1/keys":           askAgents(n, n.listKeys),
		"/api/v1/backends":       askAgents(n, n.usage.Backends),
	}
}

// Ready returns nil once the director can serve, having synced with the fleet or restored its state file.
func (n *Node) Ready() error {
	if !n.loop.state.Load().synced {
		return errors.New("no region status received yet")
	}
	return nil
}

// adminRegions describes the regions, each with the models that entries selects.
func (n *Node) adminRegions(entries func(*routingState, *core.Region) []core.ModelStatus) []adminapi.Region {
	now, w, snapshot := n.opts.Now(), n.loop.state.Load(), n.snapshot()
	out, members := []adminapi.Region{}, n.gossip.Members()
	for _, r := range snapshot.Regions() {
		a := adminapi.Region{
			ID: string(r.ID), Lat: degrees(r.Location.Lat), Lon: degrees(r.Location.Lon),
			StatusAge: ms(core.MicrosOf(max(0, now.Sub(r.Heard)))), Heard: statusSource(&r, members, now),
			Models: w.describeModels(r.ID, entries(w, &r)), LastingDrain: r.LastingDrain,
		}
		if p := w.table.Place(r.ID); p != nil {
			a.Doubt = rttWarning(w.latency, r.ID)
			a.Geographies = p.Geographies
			a.State, a.Reason, a.Confidence = p.Verdict.State.String(), n.healthReason(&p.Verdict), float64(p.Verdict.Confidence)/1000
		}
		for _, e := range r.Endpoints {
			a.Endpoints = append(a.Endpoints, e.URL())
		}
		for _, x := range n.addresses.List(r.ID) {
			a.Addresses = append(a.Addresses, adminapi.Address{Endpoint: x.Endpoint, Address: x.Addr.String(), State: string(x.State), Reason: x.Reason})
		}
		if coming, drains := w.drainArrivalWindow(r.ID, now); drains {
			if left, known := preflight.Empties(r.Models, coming); known {
				in := ms(core.MicrosOf(left))
				a.Empty = &in
			}
		}
		out = append(out, a)
	}
	n.dashboard.recorder.Annotate(out, snapshot, now)
	return out
}

func modelToAPI(m *core.ModelStatus, planned director.Supply) adminapi.Model {
	out := adminapi.Model{
		Name: string(m.Name), Pods: m.Pods.Taking(), Slots: slots(m.Slots), InFlight: m.InFlight, Queued: m.Queued, Wait: ms(m.Wait), TTFT: ms(m.TTFT),
		Failing: fraction(m.Failing), Slowdown: ms(planned.Slowdown), Follows: string(m.Follows), Caches: overview.Caches(m),
		States: adminapi.PodCounts{
			Ready: int(m.Pods.Ready), Warming: int(m.Pods.Warming), Ejected: int(m.Pods.Ejected), Draining: int(m.Pods.Draining), Gone: int(m.Pods.Gone),
		},
	}
	if planned.Aside > 0 {
		out.HeldDown, out.Crashes = fraction(planned.Aside), planned.Crashes
	}
	concurrency, _ := peaks.ProvenSlots(m)
	out.Concurrency = slots(concurrency)
	out.LowInFlight = m.LowInFlight
	out.LowQueued = m.LowQueued
	if m.Unproven {
		out.Proven = new(slots(m.Proven))
	}
	if m.CacheQueries > 0 {
		out.CacheHitRate = new(min(1, float64(m.CacheHits)/float64(m.CacheQueries)))
	}
	if m.HasKV {
		out.KV = new(fraction(m.KV))
	}
	return out
}

// drainArrivalWindow returns how long clients may still arrive at a drained region, because the drain is gradual or
// resolvers have cached answers. It returns false if the region is not drained.
func (w *routingState) drainArrivalWindow(id core.RegionID, now time.Time) (time.Duration, bool) {
	o := w.table.Orders.Drained(id)
	if o == nil {
		o = w.table.Orders.Weighed(id)
	}
	if o == nil || o.Do != override.Drain {
		return 0, false
	}
	return max(0, o.At.Time().Add(o.Over+w.table.TTL).Sub(now)), true
}

// adminClients returns request counts, client RTTs and the networks rerouted by measurement.
func (n *Node) adminClients() adminapi.Clients {
	known := n.clientStats.Result()
	out := adminapi.Clients{
		Misplaced: []adminapi.Misplaced{}, Nearer: countRerouted(known, n.geography()), Reaches: []adminapi.Reach{}, Unread: append([]string{}, known.Unread...),
	}
	if known.Arrivals != nil {
		out.Arrivals = map[string]map[string]int64{}
	}
	for model, cells := range known.Arrivals {
		out.Arrivals[string(model)] = map[string]int64{}
		for cell, count := range cells {
			out.Arrivals[string(model)][string(cell)] = count
		}
	}
	for _, x := range known.Misplaced {
		moved := n.geography().Cell(x.Network.Addr()) == core.CellBeside(x.Cell, x.Region)
		out.Misplaced = append(out.Misplaced, adminapi.Misplaced{Network: x.Network, Cell: string(x.Cell), Region: string(x.Region), RTT: ms(x.RTT), Moved: moved})
	}
	for _, r := range known.Reaches {
		if r.RTT > 0 {
			out.Reaches = append(out.Reaches, adminapi.Reach{Cell: string(r.Cell), Region: string(r.Region), RTT: ms(r.RTT), Blocks: r.Blocks})
		}
	}
	return out
}

// countRerouted counts, per cell, the networks that measured RTTs route to another region than the rest of their
// country.
func countRerouted(known *clientstats.Result, by clientstats.Map) map[string]adminapi.Rerouted {
	out := map[string]adminapi.Rerouted{}
	for _, x := range known.Nearer {
		cell := by.Cell(x.Network.Addr())
		c := out[string(cell)]
		switch {
		case cell.Nearer() != x.To():
			continue
		case x.Trial != "":
			c.OnTrial++
		default:
			c.Measured++
		}
		out[string(cell)] = c
	}
	return out
}

// statusSource returns how a region's status currently reaches this director.
func statusSource(r *core.Region, members []gossip.Member, now time.Time) string {
	switch {
	case now.Sub(r.Heard) >= director.StaleAfter:
		return "not"
	case now.Sub(r.Said) >= director.StaleAfter:
		return "probe"
	case slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Linked && m.Region == r.ID && m.State == gossip.MemberAlive }):
		return "link"
	default:
		return "gossip"
	}
}

func (n *Node) adminPlan() adminapi.Plan {
	w := n.loop.state.Load()
	byModel := map[core.ModelName]string{}
	for _, label := range slices.Sorted(maps.Keys(w.labels.byLabel)) {
		if m := w.labels.byLabel[label]; byModel[m] == "" {
			byModel[m] = label
		}
	}
	out := adminapi.Plan{Table: fmt.Sprintf("%016x", w.table.Hash), Made: w.table.Made, TTL: ms(core.MicrosOf(w.table.TTL)), Services: []adminapi.Service{}}
	for _, m := range w.models() {
		s := w.service(m)
		out.Services = append(out.Services, adminapi.Service{
			Model: string(m), Label: byModel[m], AllLost: s.AllLost, Barred: s.Barred, Regions: overview.Supplies(w.table, s),
		})
	}
	return out
}

// Admin returns the admin API. Routes may be added to it until it starts to serve.
func (n *Node) Admin() *admin.Mux { return n.admin }
