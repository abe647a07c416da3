package director

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Rehomer brings keep-alive clients back from a distant region once a nearer one has room for them again, for
// example after a failover or a surge. Such clients never query DNS, so a new plan alone does not move them.
//
// A gateway cannot tell which cell a connection belongs to, since a proxy may hide the address. The Rehomer
// therefore records the period in which each region was in each cell's answers. When the cell has moved to nearer
// regions, the gateway is asked to close the connections opened in that period, once. Their clients resolve the
// name again, and those that were in the right region reconnect to it.
//
// The zero value is ready to use. Its state does not affect routing and is neither shared nor saved.
type Rehomer struct {
	regions  []core.RegionID // those of the previous table, to which row indices refer
	cells    map[serviceKey]map[core.CellID]*cellHistory
	requests map[rehomeKey]rehomeRequest
}

// serviceKey identifies a service. host is empty for names without routing rules.
type serviceKey struct {
	host  string
	model core.ModelName
}

// cellHistory lists the regions that may hold connections from one cell.
type cellHistory struct {
	sum  uint64 // [row.sum] of the previous plan
	used []regionUse
}

// regionUse is the period in which a region was in a cell's answers. from is zero if the period may have begun
// before this director started, and until is zero while it lasts.
type regionUse struct {
	region      core.RegionID
	from, until time.Time
}

// rehomeKey identifies a gateway's connections. [core.Apex] stands for all models.
type rehomeKey struct {
	region core.RegionID
	model  core.ModelName
}

// rehomeRequest asks for the connections opened between from and until to be closed. It is repeated for
// [SpillLifetime] after it was made, to survive packet loss.
type rehomeRequest struct{ from, until, made time.Time }

// Observe records a new table and stores the pending requests in it for [Table.SetRehome]. Call it for every plan,
// before the table is shared.
func (h *Rehomer) Observe(t *Table) {
	sameRegions := slices.EqualFunc(h.regions, t.Regions, func(id core.RegionID, p Place) bool { return id == p.ID })
	h.regions = h.regions[:0]
	for i := range t.Regions {
		h.regions = append(h.regions, t.Regions[i].ID)
	}
	before, requests := h.cells, map[rehomeKey]rehomeRequest{}
	for key, r := range h.requests {
		if t.Made.Sub(r.made).Abs() < SpillLifetime {
			requests[key] = r
		}
	}
	h.cells, h.requests = map[serviceKey]map[core.CellID]*cellHistory{}, requests
	observe := func(host string, services map[core.ModelName]*Service) {
		for model, s := range services {
			key := serviceKey{host, model}
			h.cells[key] = h.observeService(t, s, before[key], sameRegions)
		}
	}
	observe("", t.Services)
	for label, host := range t.hosts {
		observe(label, host.Services)
	}
	t.rehome = requests
}

// observeService updates and returns the history of a service's cells, and requests the closing of connections whose
// clients can now return to a nearer region.
func (h *Rehomer) observeService(t *Table, s *Service, cells map[core.CellID]*cellHistory, sameRegions bool) map[core.CellID]*cellHistory {
	from := t.Made
	if cells == nil {
		cells, from = map[core.CellID]*cellHistory{}, time.Time{}
	}
	for id, c := range t.cells {
		r, history := &s.rows[c], cells[id]
		if r.buckets == nil {
			continue
		}
		if history == nil {
			history = &cellHistory{}
			cells[id] = history
		}
		if history.used == nil || history.sum != r.sum || !sameRegions {
			history.update(t, r, from)
		}
		history.used = slices.DeleteFunc(history.used, func(u regionUse) bool {
			expired := u.until.Add(t.TTL + connectTime)
			if u.until.IsZero() || t.Made.Sub(expired) < rehomeAfter {
				return false
			}
			old := indexOf(t.Regions, u.region)
			if old >= 0 && history.canReturn(t, s, r, old) {
				h.request(rehomeKey{u.region, s.Model}, rehomeRequest{u.from, expired, t.Made})
				return true
			}
			return old < 0
		})
	}
	if len(cells) > len(t.cells) {
		maps.DeleteFunc(cells, func(id core.CellID, _ *cellHistory) bool { _, known := t.cells[id]; return !known })
	}
	return cells
}

// update ends the periods of regions that have left the cell's row, and starts or resumes those of its regions.
func (c *cellHistory) update(t *Table, r *row, from time.Time) {
	c.sum = r.sum
	for i := range c.used {
		if c.used[i].until.IsZero() {
			c.used[i].until = t.Made
		}
	}
	for b, region := range r.buckets {
		if b > 0 && region == r.buckets[b-1] {
			continue
		}
		id := t.Regions[region].ID
		if i := slices.IndexFunc(c.used, func(u regionUse) bool { return u.region == id }); i >= 0 {
			c.used[i].until = time.Time{}
		} else {
			c.used = append(c.used, regionUse{region: id, from: from})
		}
	}
}

// canReturn reports whether all of the cell's current regions are nearer than the region old, are past any
// hold-down, and can keep their load. That is also judged by [Supply.Home], which includes the clients still to return.
func (c *cellHistory) canReturn(t *Table, s *Service, r *row, old int) bool {
	for _, u := range c.used {
		if !u.until.IsZero() {
			continue
		}
		i := indexOf(t.Regions, u.region)
		have, v := &s.Supply[i], &t.Regions[i].Verdict
		if r.rtt[i]+have.Slowdown+rehomeGain > r.rtt[old]+s.Supply[old].Slowdown || have.Tier != Fit || v.State != Ready || max(v.Aside, have.Aside) > 0 || have.Failing > 0 ||
			max(have.Home, have.Given, have.Load) > have.MostKept() {
			return false
		}
	}
	return true
}

// request adds r to the pending requests.
func (h *Rehomer) request(key rehomeKey, r rehomeRequest) { h.requests[key] = r.union(h.requests[key]) }

// union returns a request that covers both r and o. Either may be the zero value.
func (r rehomeRequest) union(o rehomeRequest) rehomeRequest {
	switch {
	case r.made.IsZero():
		return o
	case o.made.IsZero():
		return r
	}
	if o.from.Before(r.from) {
		r.from = o.from
	}
	if o.until.After(r.until) {
		r.until = o.until
	}
	return r
}

// SetRehome sets [core.SpillRow.Rehome] in rows that are about to be sent. The period is converted to connection
// ages at now, so the clocks of director and gateway need not agree.
func (t *Table) SetRehome(rows []core.SpillRow, now time.Time) {
	for i := range rows {
		row := &rows[i]
		r := t.rehome[rehomeKey{row.Source, row.Model}].union(t.rehome[rehomeKey{row.Source, core.Apex}])
		if !r.made.IsZero() && r.until.Before(now) {
			row.Rehome = core.AgeRange{Min: now.Sub(r.until), Max: now.Sub(r.from)}
		}
	}
}
