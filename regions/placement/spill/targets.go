package spill

import (
	"iter"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// scope decides which targets of a row one request may use.
type scope struct {
	req      *core.Query
	fleet    core.Snapshot
	permits  names.Scope
	holders  names.Holders
	forwards bool // no local pod can serve the request
}

func (s *Spiller) scopeOf(req *core.Query) scope {
	permits := names.NewScope(req.AllowedRegions, req.Residency, s.geographiesOf)
	return scope{req: req, fleet: s.opts.Snapshot(), permits: permits, holders: s.opts.Names().Holders(&req.Request, permits)}
}

// targets yields the request's targets, best first, with their positions in the row. Each target that the request's
// restrictions exclude is replaced by the next of [core.SpillRow.Further] that they allow. A request that is
// forwarded or has low priority may use them all.
func (c scope) targets(row *core.SpillRow) iter.Seq2[int, core.SpillTarget] {
	return func(yield func(int, core.SpillTarget) bool) {
		missing := 0
		if c.forwards || c.req.Class < core.ClassNormal {
			missing = len(row.Further)
		}
		for i, t := range row.Targets {
			if !c.allows(t.Region) {
				missing++
			} else if !slices.Contains(c.req.ExcludedRegions, t.Region) && !yield(i, t) {
				return
			}
		}
		for i := 0; missing > 0 && i < len(row.Further); i++ {
			t := row.Further[i]
			peer := c.fleet.Region(t.Region)
			if peer == nil || len(peer.Endpoints) == 0 || !c.allows(t.Region) {
				continue
			}
			missing--
			t.Endpoint = peer.Endpoints[0]
			if !slices.Contains(c.req.ExcludedRegions, t.Region) && !yield(len(row.Targets)+i, t) {
				return
			}
		}
	}
}

// allows reports whether the request's restrictions and needs allow a region.
func (c scope) allows(id core.RegionID) bool { return c.permits(id) && !c.holders.IsUnable(id) }

// geographiesOf returns a region's geographies. One that has not reported has none.
func (s *Spiller) geographiesOf(id core.RegionID) []string {
	if peer := s.opts.Snapshot().Region(id); peer != nil {
		return peer.Geographies
	}
	return nil
}
