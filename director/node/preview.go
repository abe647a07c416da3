package node

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/impact"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// adminZonePreview predicts the effect of ?changes=, which is a list of changes as JSON in base64url. It uses GET, so that
// read access is enough.
func (n *Node) adminZonePreview(r *http.Request) (any, error) {
	var changes []changeset.Change
	text, err := base64.RawURLEncoding.DecodeString(r.URL.Query().Get("changes"))
	if err == nil {
		err = json.Unmarshal(text, &changes)
	}
	if err != nil {
		return nil, admin.Invalid("changes: want a list of changes as JSON in base64url: %w", err)
	}
	n.zoneMu.Lock()
	configured, stored, rules := n.current, maps.Clone(n.stored), n.rules.Load()
	n.zoneMu.Unlock()
	for _, c := range changes {
		stored.Put(&c)
	}
	proposed, next := configured.withRules(stored, rules.Listed)
	isKnown := func(problem string) bool { return slices.Contains(rules.problems, problem) }
	out := adminapi.ZonePreview{Problems: slices.DeleteFunc(next.problems, isKnown)}
	w := n.loop.state.Load()
	if out.Predicted = w.canPredict(); !out.Predicted {
		return out, nil
	}
	moves, inputs := w.predictMoves(proposed, n.measured())
	for _, m := range moves {
		out.Moves = append(out.Moves, adminapi.Reroute{
			Name: m.Name, Share: m.Part, Cell: string(m.Cell), From: string(m.From), To: string(m.To), Description: m.String(),
		})
	}
	loads := n.peaks.figures().loads
	before := overview.Resilience(r.Context(), &w.inputs, loads, w.table.Made)
	after := overview.Resilience(r.Context(), inputs, loads, w.table.Made)
	if before == nil || after == nil {
		return nil, r.Context().Err()
	}
	out.Survival = changedVerdicts(before.Models, after.Models)
	if slices.ContainsFunc(moves, impact.Move.Stranded) {
		// A name without a region has none to lose, so it would make its model look safer.
		out.Survival = slices.DeleteFunc(out.Survival, func(m adminapi.ModelResilience) bool { return len(m.Needs) == 0 })
	}
	return out, nil
}

// changedVerdicts returns the models of after whose verdict on surviving a loss differs from that in before.
func changedVerdicts(before, after []adminapi.ModelResilience) []adminapi.ModelResilience {
	was := map[string]adminapi.ModelResilience{}
	for _, m := range before {
		was[m.Model] = m
	}
	return slices.DeleteFunc(after, func(m adminapi.ModelResilience) bool {
		return m.Survives == was[m.Model].Survives && slices.Equal(m.Needs, was[m.Model].Needs)
	})
}

// warnOfMoves reports the name whose clients o reroutes most, if that is beyond [Options.Moves].
func (n *Node) warnOfMoves(o *Options) {
	w := n.loop.state.Load()
	if !w.canPredict() || o.Moves >= 1 {
		return
	}
	if moves, _ := w.predictMoves(o, n.measured()); len(moves) > 0 && moves[0].Part > o.Moves {
		n.log.Warn("the new settings reroute many clients", "effect", moves[0].String())
		n.dashboard.events.Config(n.opts.Now(), adminapi.Warning, "New settings reroute many clients", moves[0].String())
	}
}

func (w *routingState) canPredict() bool { return w.routes() && len(w.table.Regions) > 0 }

// predictMoves returns the clients that o would reroute under the current load, most affected name first, and the inputs of that plan.
func (w *routingState) predictMoves(o *Options, known controller.Measured) ([]impact.Move, *director.Inputs) {
	set, in := o.settings().withMoves(w.moves), w.inputs
	mine := set.controllerSettings()
	in.Cells, in.Hosts, in.TTL, in.Hold = mine.Cells, mine.Hosts, mine.TTL, mine.Hold
	snapshot, view := project(in.Snapshot, w.view.Index(), o.hosts, w.table.Orders.Holds, in.Control.Known)
	in.Snapshot = snapshot
	away := latency.Estimates(in.Cells, latency.Places(in.Snapshot), known.Trips)
	away.Reached(known.Reaches)
	in.Latency = away
	table, _ := director.Plan(in, w.table.Made)
	named := newLabels(o.hosts, w.labels.learnt)
	named.update(in.Snapshot, table, view)
	var places []impact.Place
	samples := w.geo.Samples(func(core.CellID) int { return 1 }, 0)
	for _, c := range w.geo.Cells() {
		if sample, ok := samples[c.ID]; ok {
			places = append(places, impact.Place{Cell: c.ID, People: c.Weight, Addr: sample[0].Addr()})
		}
	}
	now := &impact.View{Table: w.table, Locate: w.geo.Locate, Names: map[string]impact.Name{}}
	for label, x := range w.names {
		if x.service != nil && !x.why {
			now.Names[label] = impact.Name{Host: x.host, Model: x.model}
		}
	}
	then := &impact.View{Table: table, Locate: set.geo.Locate, Names: map[string]impact.Name{}}
	for label, x := range named.names(table, false) {
		then.Names[label] = impact.Name{Host: x.host, Model: x.model}
	}
	// Those lists omit the learned labels of followers. There can be thousands, so only the removed ones are compared.
	for label := range w.labels.byLabel {
		m, kept := named.byLabel[label]
		if kept {
			x := named.targetFor(label, m)
			then.Names[label] = impact.Name{Host: x.host, Model: x.model}
		} else if x, _ := w.lookup(label); x.service != nil {
			now.Names[label] = impact.Name{Host: x.host, Model: x.model}
		}
	}
	return impact.Compare(now, then, places), &in
}
