package node

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// adminExplain serves ?client=ADDRESS[&model=NAME][&host=LABEL]. With &at=TIME it uses the journaled plan of that
// time. With &resolver=true it treats the address as a resolver that sends no client subnet.
func (n *Node) adminExplain(r *http.Request) (any, error) {
	q := r.URL.Query()
	client, err := redirect.ParseClient(q.Get("client"))
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	w, model, label := n.loop.state.Load(), core.ModelName(q.Get("model")), q.Get("host")
	if label == "" && model == core.Apex {
		label = apexLabel
	}
	t, known := w.lookupHost(label)
	switch {
	case label != "" && !known:
		return nil, admin.NotFound("no host %q in the zone", label)
	case model == core.Apex:
		model = cmp.Or(w.labels.byLabel[label], t.model)
	}
	asked, model := model, w.view.Plan(model)
	table, in, at := w.table, &w.inputs, n.opts.Now()
	isAsServed := true
	if q.Has("at") {
		if at, err = time.Parse(time.RFC3339, q.Get("at")); err != nil {
			return nil, admin.Invalid("at: want a time like 2026-01-02T15:04:05Z: %w", err)
		}
		recorded, err := n.planAt(at)
		if err != nil {
			return nil, err
		}
		in = &recorded.In
		table, isAsServed = recorded.Again()
	}
	where := w.geo.Locate(client)
	if q.Has("resolver") {
		resolver, err := strconv.ParseBool(q.Get("resolver"))
		if err != nil {
			return nil, admin.Invalid("resolver: want true or false")
		}
		if resolver {
			where.Turn = director.Turn(at)
		}
	}
	host := w.rulesHost(table, label, model)
	e, ok := director.Explain(table.At(host), model, where)
	warnings := hostWarnings(in.Hosts, table, host, model)
	switch {
	case !ok && len(warnings) > 0:
		return nil, admin.NotFound("no allowed region serves the model %q: %s", asked, strings.Join(warnings, "\n"))
	case !ok, !q.Has("at") && w.isRemoved(asked):
		return nil, admin.NotFound("no region serves the model %q", asked)
	}
	out := explanationToAPI(&e, table, in)
	out.Warnings = warnings
	if !isAsServed {
		out.Warnings = append(out.Warnings, computedAgain)
	}
	if !q.Has("at") {
		n.answerer.recordDecision(w, host, &e.Decision)
		out.Found = w.geo.Source(client)
	} else if home := where.Cell.Home(); slices.ContainsFunc(in.Cells, func(c core.Cell) bool { return c.ID != home && c.ID.Home() == home }) {
		out.Found = "the current GeoIP map. Some networks of " + string(home) + " were routed by measured RTT at that time, and the journal does not record which; replay a decision ID for an exact result"
	}
	return out, nil
}

// computedAgain is the warning for a journaled plan that this release does not reproduce.
const computedAgain = "this plan was computed again from the recorded inputs, and differs from the one that was served; " +
	"another release may have recorded it"

// planAt returns the journaled plan that was in force at a time.
func (n *Node) planAt(at time.Time) (journal.Plan, error) {
	if n.journal == nil {
		return journal.Plan{}, errNoJournal()
	}
	p, err := n.journal.At(at)
	return p, journalError(err)
}

// adminReplay replays a journaled decision: /api/v1/decisions/ID.
func (n *Node) adminReplay(r *http.Request) (any, error) {
	if n.journal == nil {
		return nil, errNoJournal()
	}
	d, p, err := n.journal.Find(r.PathValue("id"))
	if err != nil {
		return nil, journalError(err)
	}
	table, isAsServed := p.Again()
	e, ok := director.Explain(table.At(d.Host), d.Model, d.Client)
	if !isAsServed {
		out := adminapi.Explanation{Unit: d.Client.Unit.String(), Cell: string(d.Client.Cell), Planned: p.Made}
		if ok {
			out = explanationToAPI(&e, table, &p.In)
		}
		out.ID, out.Recorded, out.Warnings = d.ID, &adminapi.Recorded{At: d.At, Region: string(d.Region)}, []string{computedAgain}
		return out, nil
	}
	if !ok || e.Decision.ID != d.ID || e.Decision.Candidates[0].Region != d.Region {
		return nil, fmt.Errorf("replay of decision %s does not match the original, which selected %s", d.ID, d.Region)
	}
	out := explanationToAPI(&e, table, &p.In)
	out.Told = d.At
	return out, nil
}

// adminPreflight predicts the combined effect of ?drain=REGION&weight=REGION=PERMILLE.
func (n *Node) adminPreflight(r *http.Request) (any, error) {
	now := n.opts.Now()
	var all []override.Override
	for _, id := range r.URL.Query()["drain"] {
		all = append(all, override.Override{Do: override.Drain, Region: core.RegionID(id)})
	}
	for _, value := range r.URL.Query()["weight"] {
		id, share, _ := strings.Cut(value, "=")
		permille, err := strconv.ParseUint(share, 10, 16)
		if err != nil || permille >= uint64(core.Whole) {
			return nil, admin.Invalid("weight: want a region and 0 to 999 thousandths, like us-east=500")
		}
		all = append(all, override.Override{Do: override.Weight, Region: core.RegionID(id), Weight: core.Permille(permille)})
	}
	for i := range all {
		all[i].At, all[i].Expires = override.Next(now, 0), now.Add(time.Hour)
		if err := n.validateOverrideTarget(&all[i]); err != nil {
			return nil, err
		}
	}
	return n.preflight(all), nil
}

func errNoJournal() error {
	return admin.NotFound("this director keeps no journal: set director.journal.path")
}

func journalError(err error) error {
	if errors.Is(err, journal.ErrNone) {
		return admin.NotFound("%w", err)
	}
	return err
}

func explanationToAPI(e *director.Explanation, t *director.Table, in *director.Inputs) adminapi.Explanation {
	out := adminapi.Explanation{
		ID: e.Decision.ID, Unit: e.Decision.Client.Unit.String(), Cell: string(e.Decision.Client.Cell), Planned: t.Made,
		Bucket: e.Bucket, Shares: map[string]int{},
	}
	for id, share := range e.Shares {
		out.Shares[string(id)] = share
	}
	if e.Turns {
		from := director.TurnBegan(e.Decision.Client.Turn).UTC()
		out.Turn = &adminapi.Turn{From: from, Until: from.Add(director.TurnEvery), Regions: []string{string(e.Decision.Candidates[0].Region)}}
		if e.Decision.Halved {
			out.Turn.Regions = append(out.Turn.Regions, string(e.Decision.Candidates[1].Region))
		}
	}
	for _, c := range e.Decision.Candidates {
		have := e.Supply[c.Region]
		to := adminapi.Candidate{
			Region: string(c.Region), State: c.State.String(), RTT: ms(c.RTT), By: rttSource(in, e.Decision.Client.Cell, c.Region, t),
			Wait: ms(c.Wait), Load: slots(have.Load), Slots: slots(have.Capacity), Reason: c.Reason,
			TTFT: ms(c.TTFT), Slowdown: ms(c.Slowdown), Failing: fraction(have.Failing),
		}
		if !e.Stays {
			to.Target = slots(have.MostKept())
		}
		out.Candidates = append(out.Candidates, to)
	}
	return out
}

func fraction(p core.Permille) float64 { return float64(p) / float64(core.Whole) }

// rttSource returns the source of the plan's RTT between a cell and a region: "clients" if it was measured, "map" if
// it was estimated from distance, or "nothing" if the cell has no location.
func rttSource(in *director.Inputs, cell core.CellID, region core.RegionID, t *director.Table) string {
	c := slices.IndexFunc(in.Cells, func(x core.Cell) bool { return x.ID == cell })
	r := slices.IndexFunc(t.Regions, func(x director.Place) bool { return x.ID == region })
	if c < 0 || r < 0 || !in.Cells[c].Known {
		return "nothing"
	}
	if _, trust := in.Latency.RTT(in.Cells[c], region, t.Regions[r].Location); trust > latency.OfEstimate {
		return "clients"
	}
	return "map"
}

func (n *Node) journalDecision(w *routingState, host string, d *director.Decision) {
	n.journal.Told(journal.Decision{
		ID: d.ID, At: n.opts.Now(), Table: w.table.Hash, Host: host, Model: d.Model, Client: d.Client, Region: d.Candidates[0].Region,
	})
}
