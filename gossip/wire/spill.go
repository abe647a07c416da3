package wire

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// MaxSpillTargets is the maximum number of targets in a spill row, the list of regions to which one
	// region may spill over a model's requests. A row with half as many targets, each with an IPv4 and
	// an IPv6 address, takes under 1 KB. More are not needed, because regions beyond the first few are
	// too distant or too full to help.
	MaxSpillTargets = 16

	maxLifetime = 10 * time.Minute
)

// EncodeSpillRow validates and encodes a SPILL payload. Durations are truncated to
// milliseconds.
func EncodeSpillRow(r *core.SpillRow) ([]byte, error) {
	if r.Lifetime < 0 || r.Lifetime > maxLifetime {
		return nil, fmt.Errorf("encode spillover targets: lifetime %v must be between 0 and %v", r.Lifetime, maxLifetime)
	}
	if r.Rehome.Min < 0 || r.Rehome.Max < 0 {
		return nil, fmt.Errorf("encode spillover targets: connection ages %v to %v must not be negative", r.Rehome.Min, r.Rehome.Max)
	}
	if r.Diverted < 0 {
		return nil, fmt.Errorf("encode spill row: negative diverted load %d", r.Diverted)
	}
	if r.Failover < 0 {
		return nil, fmt.Errorf("encode spill row: negative failover capacity %d", r.Failover)
	}
	m := &SpillRow{
		Source: string(r.Source), Model: string(r.Model), Table: r.Table,
		LifetimeMs: uint32(r.Lifetime.Milliseconds()), Leave: uint32(r.Leave), Diverted: uint64(r.Diverted),
		RehomeMinMs: uint64(r.Rehome.Min.Milliseconds()), RehomeMaxMs: uint64(r.Rehome.Max.Milliseconds()),
		FailoverContexts: r.FailoverContexts,
	}
	if r.HasFailover {
		m.Failover = new(uint64(r.Failover))
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		if t.Budget < 0 {
			return nil, fmt.Errorf("encode spillover targets: target %q: negative budget %d", t.Region, t.Budget)
		}
		e := encodeEndpoint(&t.Endpoint)
		if e.GetScheme() == Scheme_SCHEME_UNSPECIFIED {
			return nil, fmt.Errorf("encode spillover targets: target %q: scheme %q, want http or https", t.Region, t.Endpoint.Scheme)
		}
		target := &SpillTarget{Region: string(t.Region), Endpoint: e, Budget: uint64(t.Budget)}
		if t.Status != nil {
			target.Status = encodeModel(t.Status)
			target.Status.Name = "" // the row names the model
			target.Rtt = uint32(min(max(0, t.RTT), math.MaxUint32))
			target.Helps = t.IsHelper
		}
		m.Targets = append(m.Targets, target)
	}
	for _, t := range r.Further {
		m.Further, m.FurtherBudgets = append(m.Further, string(t.Region)), append(m.FurtherBudgets, uint64(t.Budget))
	}
	return encode("spillover targets", m, unlimited, checkSpillRow)
}

// DecodeSpillRow reads the payload of a SPILL body. A target whose endpoint has
// a scheme that this version does not know is left out. The result shares no
// memory with b.
func DecodeSpillRow(b []byte) (*core.SpillRow, error) {
	m, err := decode("spillover targets", b, &SpillRow{}, MaxPayload, checkSpillRow)
	if err != nil {
		return nil, err
	}
	r := &core.SpillRow{
		Source: core.RegionID(m.GetSource()), Model: core.ModelName(m.GetModel()), Table: m.GetTable(),
		Lifetime: time.Duration(m.GetLifetimeMs()) * time.Millisecond, Leave: core.Permille(m.GetLeave()),
		Rehome:   core.AgeRange{Min: decodeAge(m.GetRehomeMinMs()), Max: decodeAge(m.GetRehomeMaxMs())},
		Diverted: core.MilliSlots(min(m.GetDiverted(), uint64(MaxSlots))),
		Failover: core.MilliSlots(min(m.GetFailover(), uint64(MaxSlots))), HasFailover: m.Failover != nil,
		FailoverContexts: min(m.GetFailoverContexts(), maxTokens),
	}
	for _, t := range m.GetTargets() {
		e, known := decodeEndpoint(t.GetEndpoint())
		if !known {
			continue
		}
		target := core.SpillTarget{Region: core.RegionID(t.GetRegion()), Endpoint: e, Budget: core.MilliSlots(t.GetBudget())}
		if t.GetStatus() != nil {
			target.Status = new(decodeModel(t.GetStatus()))
			target.Status.Name = r.Model
			target.RTT = core.Micros(t.GetRtt())
			target.IsHelper = t.GetHelps()
		}
		r.Targets = append(r.Targets, target)
	}
	for i, id := range m.GetFurther() {
		r.Further = append(r.Further, core.SpillTarget{Region: core.RegionID(id), Budget: core.MilliSlots(m.GetFurtherBudgets()[i])})
	}
	return r, nil
}

// decodeAge converts milliseconds to a duration, saturating instead of overflowing.
func decodeAge(ms uint64) time.Duration {
	return time.Duration(min(ms, math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
}

func checkSpillRow(m *SpillRow) error {
	if err := core.RegionID(m.GetSource()).Validate(); err != nil {
		return fmt.Errorf("source: %w", err)
	}
	if err := checkModelName(m.GetModel()); err != nil {
		return err
	}
	switch {
	case len(m.GetTargets()) > MaxSpillTargets:
		return fmt.Errorf("%d targets, at most %d allowed", len(m.GetTargets()), MaxSpillTargets)
	case len(m.GetFurther()) != len(m.GetFurtherBudgets()):
		return fmt.Errorf("%d further targets have %d budgets", len(m.GetFurther()), len(m.GetFurtherBudgets()))
	case time.Duration(m.GetLifetimeMs())*time.Millisecond > maxLifetime:
		return fmt.Errorf("lifetime of %d ms, at most %v allowed", m.GetLifetimeMs(), maxLifetime)
	case m.GetLeave() > uint32(core.Whole):
		return fmt.Errorf("share of connections to close is %d thousandths, at most %d allowed", m.GetLeave(), core.Whole)
	}
	for i, id := range m.GetFurther() {
		if err := checkSpillTarget(m, id, m.GetFurtherBudgets()[i]); err != nil {
			return err
		}
	}
	for _, t := range m.GetTargets() {
		if err := checkSpillTarget(m, t.GetRegion(), t.GetBudget()); err != nil {
			return err
		}
		if err := cmp.Or(checkEndpoint(t.GetEndpoint()), checkTargetStatus(t.GetStatus())); err != nil {
			return fmt.Errorf("target %q: %w", t.GetRegion(), err)
		}
	}
	return nil
}

func checkTargetStatus(m *Model) error {
	if m == nil {
		return nil
	}
	return checkModelFigures(m)
}

func checkSpillTarget(m *SpillRow, region string, budget uint64) error {
	if err := core.RegionID(region).Validate(); err != nil {
		return fmt.Errorf("target: %w", err)
	}
	if region == m.GetSource() {
		return fmt.Errorf("target %q is the source region itself", region)
	}
	if budget > uint64(MaxSlots) {
		return fmt.Errorf("target %q: budget of %d thousandths of a slot, at most %d allowed", region, budget, MaxSlots)
	}
	return nil
}
