package node

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// adminAnswers returns the routing of ?host=LABEL for every cell, with sample networks to look up in another DNS
// service.
func (n *Node) adminAnswers(r *http.Request) (any, error) {
	return n.sampleAnswers(cmp.Or(r.URL.Query().Get("host"), apexLabel), 0)
}

// adminShadow returns the latest shadow comparison.
func (n *Node) adminShadow(*http.Request) (any, error) {
	if n.shadow == nil {
		return nil, admin.NotFound("this director is not in shadow mode: set director.shadow to compare it with an existing DNS service")
	}
	if a := n.shadow.Last(); a != nil {
		return a, nil
	}
	return nil, &admin.Error{Status: http.StatusServiceUnavailable, Err: fmt.Errorf("the first comparison is still running; it takes %v", n.opts.Shadow.Every)}
}

// sampleNetworks is the approximate number of client networks to look up in the other DNS service, in addition to one
// per cell. They are divided among cells by size. A country with 10% of clients gets forty, which is enough to measure
// its split between regions to within 8 percentage points.
const sampleNetworks = 400

// sampleAnswers returns a host's current routing with sample client networks. Each value of turn
// selects a different sample.
func (n *Node) sampleAnswers(label string, turn int) (*shadow.Answers, error) {
	w := n.loop.state.Load()
	t, known := w.lookupHost(label)
	switch {
	case !known:
		return nil, admin.NotFound("no host %q in the zone", label)
	case w.table.Services[t.model] == nil || len(w.table.Regions) == 0:
		return nil, admin.NotFound("no region serves the model of host %q", label)
	}
	out := &shadow.Answers{Regions: map[string][]netip.Addr{}, Cells: []shadow.Cell{}}
	for _, p := range w.table.Regions {
		out.Regions[string(p.ID)] = slices.Concat(addrsOf(p.Endpoints), n.opts.Shadow.Regions[string(p.ID)])
	}
	cells, asked := w.geo.Cells(), w.requestsByCell(t.model)
	var people, requests int64
	for _, c := range cells {
		people, requests = people+c.Weight, requests+asked[c.ID]
	}
	some := map[core.CellID]int{}
	for _, c := range cells {
		part := float64(c.Weight) / float64(max(1, people))
		if requests > 0 {
			part = (part + float64(asked[c.ID])/float64(requests)) / 2
		}
		some[c.ID] = 1 + int(sampleNetworks*part)
	}
	samples := w.geo.Samples(func(id core.CellID) int { return some[id] }, turn)
	for _, c := range cells {
		x := shadow.Cell{Cell: string(c.ID), People: c.Weight, Requests: asked[c.ID]}
		for _, unit := range samples[c.ID] {
			x.Networks = append(x.Networks, shadow.Network{Client: unit})
		}
		if len(x.Networks) > 0 {
			n.fillCellRouting(label, &x)
			out.Cells = append(out.Cells, x)
		}
	}
	return out, nil
}

// fillCellRouting sets c's shares and RTTs from the current plan.
func (n *Node) fillCellRouting(label string, c *shadow.Cell) {
	w := n.loop.state.Load()
	t, _ := w.lookupHost(label)
	c.Would, c.Away = map[string]float64{}, map[string]float64{}
	table := w.table.At(t.host)
	e, ok := director.Explain(table, t.model, w.geo.Locate(c.Networks[0].Client.Addr()))
	if !ok {
		return
	}
	for id, share := range e.Shares {
		c.Would[string(id)] = float64(share) / 256
	}
	for i, away := range table.Away(t.model, e.Decision.Client.Cell) {
		c.Away[string(table.Regions[i].ID)] = ms(away)
	}
}

// requestsByCell returns recent request counts for a model or, for the apex, all models.
func (w *routingState) requestsByCell(model core.ModelName) map[core.CellID]int64 {
	if model != core.Apex {
		return w.inputs.Demand.Cells[model]
	}
	out := map[core.CellID]int64{}
	for _, m := range w.table.Models() {
		for id, times := range w.inputs.Demand.Cells[m] {
			out[id] += times
		}
	}
	return out
}
