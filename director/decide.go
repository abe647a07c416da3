package director

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Decision is the routing result for one client: regions in the order to try them, with reasons. The same table,
// service, cell and client prefix give the same decision and ID.
type Decision struct {
	ID         string // 16 hex digits: hash of table, service, cell and client prefix
	Model      core.ModelName
	Client     core.Client
	Candidates []Candidate // never empty; the first is the answer
	TTL        time.Duration
	// Wide is set if every client of the cell gets this answer. Resolvers may then cache it for the whole block
	// Client.Scope, and not just for the client's own /24 or /48 (Client.Unit).
	Wide bool
	// Halved is set if the first two candidates have equal priority, so each gets half of a resolver's clients.
	Halved bool
	// AllLost is set if no region is healthy and the answer is a best guess.
	AllLost bool
	// Barred is set if operators have drained every candidate that is not lost.
	Barred bool
	// Residency is the restriction of the host, which the region that gets the request must apply too.
	Residency core.Residency `json:",omitempty"`
	// BoundModels holds the further restrictions of single models, if Model is [core.Apex]. It must not be modified.
	BoundModels map[core.ModelName]core.Residency `json:",omitempty"`
	// HasBoundNames is set by the daemon if the zone has any. Gateways then confine a request for a region's own name, unless it
	// carries [core.OnlyParam].
	HasBoundNames bool `json:"-"`
}

// Scope returns the prefix for which the decision is valid.
func (d *Decision) Scope() netip.Prefix {
	if d.Wide {
		return d.Client.Scope
	}
	return d.Client.Unit
}

// Candidate is one region that a client can be sent to.
type Candidate struct {
	Region    core.RegionID
	Endpoints []core.Endpoint
	RTT       core.Micros
	Wait      core.Micros
	// TTFT and Slowdown are [Supply.TTFT] and [Supply.Slowdown].
	TTFT, Slowdown core.Micros `json:",omitempty"`
	State          State       // the region's health as seen by this director
	Reason         string
	Geographies    []string `json:",omitempty"`
}

// Drawn is the result of [Draw]: a [Decision] without failover candidates and reasons.
type Drawn struct {
	Client core.Client // with its cell resolved to one in the table
	Region core.RegionID
	Beside core.RegionID // second region of equal priority, if any
	Wide   bool          // see [Decision.Wide]
	TTL    time.Duration

	service    *Service
	row        *row
	first      uint16
	second     uint16             // index of Beside, or [None]
	exploring  bool               // the client is sent here to measure the region's RTT
	isHeld     bool               // the client stays here for its conversations
	pin        *override.Override // the pin that matches the client, or nil
	pinApplied bool
}

// Led reports whether an operator's client pin selected the region.
func (d *Drawn) Led() bool { return d.pinApplied }

// Scope returns the prefix for which the answer is valid.
func (d *Drawn) Scope() netip.Prefix {
	if d.Wide {
		return d.Client.Scope
	}
	return d.Client.Unit
}

// Draw selects a client's region. It is a cheaper [Decide] that builds no candidates or reasons, and returns false
// in the same cases.
func Draw(t *Table, model core.ModelName, client core.Client) (Drawn, bool) {
	s, ok := t.Services[model]
	if !ok {
		return Drawn{}, false
	}
	if client.Turn > 0 {
		client.Cell = client.Cell.OfMany()
	}
	c, ok := t.cells[client.Cell]
	if !ok {
		if client.Cell, c, ok = t.fallbackCell(client.Cell); !ok {
			return Drawn{}, false
		}
	}
	r := &s.rows[c]
	if len(r.ranked) == 0 {
		return Drawn{}, false
	}
	split := s.Split(c)
	drawn := Drawn{Client: client, Wide: split.Wide, service: s, row: r, first: r.buckets[Bucket(model, client.Unit)], second: None}
	if client.Turn > 0 && r.turns != nil {
		drawn.first, drawn.second = split.Turn(TurnBucket(model, client.Unit, client.Turn))
	}
	if holder, ok := split.Holder(client.Unit, drawn.first); ok {
		drawn.first, drawn.second, drawn.isHeld = holder, None, true
	}
	// Some clients of this cell are sent to another region to measure its RTT. A resolver that sends no client subnet
	// (Turn > 0) stands for too many clients to be used for that.
	if r.exploreTo > 0 && client.Turn == 0 {
		drawn.applyExploration()
	}
	if len(t.pins) > 0 {
		drawn.pin, drawn.Client.Scope = override.PinOf(t.pins, client.Unit, drawn.Client.Scope)
		if i, ok := t.pinTarget(drawn.pin, s); ok {
			drawn.first, drawn.second, drawn.pinApplied, drawn.Wide = i, None, true, true
		}
	}
	if drawn.second != None {
		drawn.Beside = t.Regions[drawn.second].ID
	}
	drawn.Region, drawn.TTL = t.Regions[drawn.first].ID, s.AnswerTTL(client.Turn > 0 && r.turns != nil)
	return drawn, true
}

// Split describes how [Draw] divides a cell's clients, for callers that cache answers per cell. Regions are
// indices into [Table.Regions].
type Split struct {
	// Draw maps each hash bucket ([Bucket]) to its region. It is nil if no region has the service.
	Draw *[rowEntries]uint16
	// Turns is the rotation table for shared resolvers, indexed by [TurnBucket]; see [Split.Turn].
	// Shared resolvers are those that send no client subnet. If Turns is nil they use Draw.
	Turns *[rowEntries]uint16
	// Ranked lists the service's regions in failover order.
	Ranked    []uint16
	Wide      bool // all clients get one region, except those sent elsewhere to measure an RTT; see [Split.Scout]
	exploreTo uint16
	holders   map[core.NetworkTag][]uint16 // nil unless the row holds networks
	rtt       []core.Micros
}

// Split returns the split of a cell, given its index in [Inputs.Cells].
func (s *Service) Split(cell int) Split {
	r := &s.rows[cell]
	if len(r.ranked) == 0 {
		return Split{}
	}
	split := Split{Draw: (*[rowEntries]uint16)(r.buckets), Turns: (*[rowEntries]uint16)(r.turns), Ranked: r.ranked, Wide: r.pure, exploreTo: r.exploreTo}
	if r.holds {
		split.Wide, split.holders, split.rtt = false, s.holders, r.rtt
	}
	return split
}

// None is the region index that means no region.
const None = math.MaxUint16

// Turn returns the two regions of a rotating answer. Resolvers shuffle addresses, so each region gets half of
// their clients. second is [None] if both halves go to the same region.
func (s *Split) Turn(bucket int) (first, second uint16) {
	if first, second = s.Turns[bucket], s.Turns[bucket^half]; first == second {
		second = None
	}
	return first, second
}

// Cell returns a cell's index in [Inputs.Cells], falling back to the cell that it was derived from
// ([core.CellID.Home]) and then to the unknown cell. It returns false if the table has none of them.
func (t *Table) Cell(id core.CellID) (int, bool) {
	c, ok := t.cells[id]
	if !ok {
		_, c, ok = t.fallbackCell(id)
	}
	return c, ok
}

// fallbackCell returns the substitute for a cell that is not in the table.
func (t *Table) fallbackCell(id core.CellID) (core.CellID, int, bool) {
	if c, ok := t.cells[id.Home()]; ok {
		return id.Home(), c, true
	}
	c, ok := t.cells[core.UnknownCell]
	return core.UnknownCell, c, ok
}

// Pins returns the operator overrides that pin client networks to a region. They take precedence over the planned
// shares.
func (t *Table) Pins() []override.Override { return t.pins }

// Decide looks up a client's decision in the table. It returns false if no addressable region has reported the
// model within [KnownFor]. Missing cells fall back as in [Table.Cell].
func Decide(t *Table, model core.ModelName, client core.Client) (Decision, bool) {
	drawn, ok := Draw(t, model, client)
	if !ok {
		return Decision{}, false
	}
	return drawn.decision(t, model), true
}

// decision adds the failover candidates and reasons.
func (d *Drawn) decision(t *Table, model core.ModelName) Decision {
	s, r := d.service, d.row
	out := Decision{
		ID: decisionID(t, model, d.Client), Model: model, Client: d.Client, TTL: d.TTL,
		Wide: d.Wide, AllLost: s.AllLost, Barred: s.Barred, Residency: s.Residency,
		Halved: d.second != None, Candidates: make([]Candidate, 0, len(r.ranked)),
	}
	if model == core.Apex && len(t.boundModels) > 0 {
		out.BoundModels = t.boundModels
	}
	out.Candidates = append(out.Candidates, candidate(t, s, r, d.first, d.reason(t)))
	if out.Halved {
		out.Candidates = append(out.Candidates, candidate(t, s, r, d.second, drawReason(t, s, r, d.second)))
	}
	for _, i := range r.ranked {
		if i == d.first || i == d.second {
			continue
		}
		reason := rankReason(t, s, i)
		if i+1 == r.exploreTo {
			reason += "; " + explorationReason
		}
		out.Candidates = append(out.Candidates, candidate(t, s, r, i, reason))
	}
	return out
}

func candidate(t *Table, s *Service, r *row, i uint16, reason string) Candidate {
	state := t.Regions[i].Verdict.State
	if state == Ready && s.Supply[i].failing() {
		state = Degraded
	}
	return Candidate{
		Region: t.Regions[i].ID, Endpoints: t.Regions[i].Endpoints, Geographies: t.Regions[i].Geographies,
		RTT: r.rtt[i], Wait: s.Supply[i].Wait, State: state, Reason: reason,
		TTFT: s.Supply[i].TTFT, Slowdown: s.Supply[i].Slowdown,
	}
}

// Beside reports, by index into [Table.Regions], which regions may be added to a multi-region answer. Clients may
// try any listed address first, so these must be healthy, not slow, below target load, and not subject to a pin, weight or
// policy.
func (t *Table) Beside(s *Service) []bool {
	out := make([]bool, len(t.Regions))
	for i, have := range s.Supply {
		p := &t.Regions[i]
		well := have.Tier == Fit && p.Verdict.State == Ready && p.Verdict.Aside == 0 && have.untroubled()
		out[i] = well && s.pinned < 0 && !s.hasPolicy() && t.Orders.Weighed(p.ID) == nil
	}
	return out
}

// pinTarget returns a client pin's region and whether it is usable: in the best tier, with pods for the service.
func (t *Table) pinTarget(pin *override.Override, s *Service) (uint16, bool) {
	if pin == nil {
		return 0, false
	}
	i := indexOf(t.Regions, pin.Region)
	return uint16(max(0, i)), i >= 0 && s.Supply[i].Tier <= Shaky && s.Supply[i].Tier == s.best()
}

func decisionID(t *Table, model core.ModelName, client core.Client) string {
	id := make(key, 0, keySize).num(t.Hash).str(string(model)).str(string(client.Cell)).unit(client.Unit)
	if client.Turn > 0 {
		id = id.num(client.Turn)
	}
	return fmt.Sprintf("%016x", id.sum())
}
