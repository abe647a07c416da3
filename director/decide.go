package director

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Decision is the answer for one client: regions in the order to try them, with
// the reasons. The same table, service, cell and unit give the same decision
// and the same ID.
type Decision struct {
	ID         string // 16 hex digits: hash of table, service, cell and unit
	Model      regions.ModelName
	Client     regions.Client
	Candidates []Candidate // never empty; the first is the answer
	TTL        time.Duration
	// Wide is set where every client of the cell gets the same answer, so that
	// it holds for the client's whole scope; else it holds for the unit.
	Wide bool
	// Halved is set where a resolver is told of the first two candidates alike, so that half of its
	// clients begin at each.
	Halved bool
	// AllLost is set where no region is fit and the answer is a guess.
	AllLost bool
	// Barred is set where an operator drains every candidate.
	Barred bool
}

// Scope is the block of clients for all of which the decision holds.
func (d *Decision) Scope() netip.Prefix {
	if d.Wide {
		return d.Client.Scope
	}
	return d.Client.Unit
}

// Candidate is one region that a client can be sent to.
type Candidate struct {
	Region    regions.ID
	Endpoints []regions.Endpoint
	RTT       regions.Micros
	Wait      regions.Micros
	State     State // of the region, as this director judges it
	Reason    string
}

// Drawn is the short form of a [Decision]: the answer, and for whom it holds.
type Drawn struct {
	Client regions.Client // of a cell that the table knows
	Region regions.ID
	Beside regions.ID // another one that the answer names alike; empty if there is none
	Wide   bool       // as a decision's
	TTL    time.Duration

	service *Service
	row     *row
	first   uint16
	second  uint16             // that is told alike, or [None]
	scout   bool               // the client goes where its cell's scouts do
	pin     *override.Override // of this client; nil if there is none
	led     bool               // the client goes where its pin leads
}

// Led reports whether the client goes where an operator has pinned it to.
func (d *Drawn) Led() bool { return d.led }

// Scope is the block of clients for all of which the answer holds.
func (d *Drawn) Scope() netip.Prefix {
	if d.Wide {
		return d.Client.Scope
	}
	return d.Client.Unit
}

// Draw is the region that a client gets, without those that would follow and the
// reasons: whoever has them already, or needs none, is spared making them. It is false
// where [Decide] is.
func Draw(t *Table, model regions.ModelName, client regions.Client) (Drawn, bool) {
	s, ok := t.Services[model]
	if !ok {
		return Drawn{}, false
	}
	if client.Turn > 0 {
		client.Cell = client.Cell.OfMany()
	}
	c, ok := t.cells[client.Cell]
	if !ok {
		if client.Cell, c, ok = t.instead(client.Cell); !ok {
			return Drawn{}, false
		}
	}
	r := &s.rows[c]
	if len(r.ranked) == 0 {
		return Drawn{}, false
	}
	drawn := Drawn{Client: client, Wide: r.pure, service: s, row: r, first: r.buckets[Bucket(model, client.Unit)], second: None}
	if client.Turn > 0 && r.turns != nil {
		split := s.Split(c)
		drawn.first, drawn.second = split.Turn(TurnBucket(model, client.Unit, client.Turn))
	}
	if r.scouts > 0 && client.Turn == 0 { // who stands for many is no scout
		drawn.scouts()
	}
	if len(t.pins) > 0 {
		drawn.pin, drawn.Client.Scope = override.PinOf(t.pins, client.Unit, drawn.Client.Scope)
		if i, ok := t.leads(drawn.pin, s); ok {
			drawn.first, drawn.second, drawn.led, drawn.Wide = i, None, true, true
		}
	}
	if drawn.second != None {
		drawn.Beside = t.Regions[drawn.second].ID
	}
	drawn.Region, drawn.TTL = t.Regions[drawn.first].ID, s.AnswerTTL(drawn.first, client.Turn > 0 && r.turns != nil)
	return drawn, true
}

// Split is how the clients of a cell are divided for a service, which is what [Draw] goes by:
// for who keeps answers for whole cells. Regions are indices into [Table.Regions].
type Split struct {
	// Draw is by [Bucket]. It is nil where no region has the service.
	Draw *[rowEntries]uint16
	// Turns is by [TurnBucket], for clients with a turn; nil if they are drawn as others are. They are told of
	// two regions: see [Split.Turn].
	Turns *[rowEntries]uint16
	// Ranked are the regions of the service in the order of failover.
	Ranked []uint16
	Wide   bool // all clients get the same region, but for scouts: see [Split.Scout]
	scouts uint16
}

// Split is that of a cell of the service, by the cell's index in the plan's inputs.
func (s *Service) Split(cell int) Split {
	r := &s.rows[cell]
	if len(r.ranked) == 0 {
		return Split{}
	}
	return Split{(*[rowEntries]uint16)(r.buckets), (*[rowEntries]uint16)(r.turns), r.ranked, r.pure, r.scouts}
}

// None is the index of no region.
const None = math.MaxUint16

// Turn are the two regions that an answer in turn names alike: a resolver gives its clients the addresses in
// any order, so that half of them begin at each. The second is [None] if all are for the first.
func (s *Split) Turn(bucket int) (first, second uint16) {
	if first, second = s.Turns[bucket], s.Turns[bucket^half]; first == second {
		second = None
	}
	return first, second
}

// Cell is the index of a cell in the plan's inputs, or for cells that it did not have of where they are
// at home, or of the unknown one; false if it had none of them.
func (t *Table) Cell(id regions.CellID) (int, bool) {
	c, ok := t.cells[id]
	if !ok {
		_, c, ok = t.instead(id)
	}
	return c, ok
}

// instead is the cell that stands for one which the plan's inputs did not have.
func (t *Table) instead(id regions.CellID) (regions.CellID, int, bool) {
	if c, ok := t.cells[id.Home()]; ok {
		return id.Home(), c, true
	}
	c, ok := t.cells[regions.UnknownCell]
	return regions.UnknownCell, c, ok
}

// Pins are operators' words that send clients to a region, for whom splits do not hold.
func (t *Table) Pins() []override.Override { return t.pins }

// Decide reads a client's decision from the table. It is false for a model that
// no region has had within [KnownFor], and while the table has no region that
// serves anything. A cell that the table does not know counts as unknown.
func Decide(t *Table, model regions.ModelName, client regions.Client) (Decision, bool) {
	drawn, ok := Draw(t, model, client)
	if !ok {
		return Decision{}, false
	}
	return drawn.decision(t, model), true
}

// decision is the long form, with those that would follow and the reasons.
func (d *Drawn) decision(t *Table, model regions.ModelName) Decision {
	s, r := d.service, d.row
	out := Decision{
		ID: decisionID(t, model, d.Client), Model: model, Client: d.Client, TTL: d.TTL,
		Wide: d.Wide, AllLost: s.AllLost, Barred: s.Barred,
		Halved: d.second != None, Candidates: make([]Candidate, 0, len(r.ranked)),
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
		if i+1 == r.scouts {
			reason += "; " + scouting
		}
		out.Candidates = append(out.Candidates, candidate(t, s, r, i, reason))
	}
	return out
}

func candidate(t *Table, s *Service, r *row, i uint16, reason string) Candidate {
	return Candidate{
		Region: t.Regions[i].ID, Endpoints: t.Regions[i].Endpoints,
		RTT: r.rtt[i], Wait: s.Supply[i].Wait, State: t.Regions[i].Verdict.State, Reason: reason,
	}
}

// Beside are the regions, by index into [Table.Regions], that clients of a service can be told of
// beside the one that each is sent to. Who is told of two may begin with either, so it is for those alone
// that are well and have room, and not where an operator or a policy says who goes where.
func (t *Table) Beside(s *Service) []bool {
	out := make([]bool, len(t.Regions))
	for i, have := range s.Supply {
		p := &t.Regions[i]
		well := have.Tier == Fit && p.Verdict.State == Ready && p.Verdict.Aside == 0 && have.Load < have.Target()
		out[i] = well && s.pinned < 0 && !s.steered() && t.Orders.Weighed(p.ID) == nil
	}
	return out
}

// leads is where a pin of clients leads for a service, if the region is as fit as any.
func (t *Table) leads(pin *override.Override, s *Service) (uint16, bool) {
	if pin == nil {
		return 0, false
	}
	i := indexOf(t.Regions, pin.Region)
	return uint16(max(0, i)), i >= 0 && s.Supply[i].Tier <= Shaky && s.Supply[i].Tier == s.best()
}

func decisionID(t *Table, model regions.ModelName, client regions.Client) string {
	id := make(key, 0, keySize).num(t.Hash).str(string(model)).str(string(client.Cell)).unit(client.Unit)
	if client.Turn > 0 {
		id = id.num(client.Turn)
	}
	return fmt.Sprintf("%016x", id.sum())
}
