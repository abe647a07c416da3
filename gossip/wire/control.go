package wire

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxPlan is the exclusive upper limit on plan numbers. At ten plans a second, reaching it would
	// take 3 billion years. Without a limit, a director could publish a plan with the largest integer
	// as its number, and no later plan could supersede it.
	maxPlan = 1 << 60
	// maxFigure is the exclusive limit on loads, capacities and times. It exceeds the largest
	// capacity: 256 models with a million slots each, or about 3·10¹¹ thousandths of a slot.
	maxFigure = 1 << 40
	// maxDemand is the exclusive upper limit on a cell's query count, in thousandths of a query. A
	// count below this limit can be multiplied by a million without overflowing 64 bits.
	maxDemand = 1 << 40
)

// EncodeControl validates and encodes a CONTROL (planner state) payload.
func EncodeControl(c *Control) ([]byte, error) {
	return encode("planner state", c, MaxPayload, checkControl)
}

// DecodeControl decodes a CONTROL payload and checks that all its indexes are in range.
func DecodeControl(b []byte) (*Control, error) {
	return decode("planner state", b, &Control{}, MaxPayload, checkControl)
}

func checkControl(c *Control) error {
	if c.GetPlan() == 0 || c.GetPlan() >= maxPlan {
		return fmt.Errorf("plan number %d must be between 1 and 2^60-1", c.GetPlan())
	}
	for _, r := range c.GetRegions() {
		if err := core.RegionID(r).Validate(); err != nil {
			return err
		}
	}
	for _, m := range c.GetModels() {
		if m != string(core.Apex) {
			if err := checkModelName(m); err != nil {
				return err
			}
		}
	}
	for _, cell := range c.GetCells() {
		if err := checkText("cell", cell); err != nil {
			return err
		}
	}
	return c.checkEntries()
}

var errEntry = errors.New("an entry refers to a region, model or cell that is not listed, or has a value out of range")

func (c *Control) checkEntries() error {
	regions, models, cells := uint32(len(c.GetRegions())), uint32(len(c.GetModels())), uint32(len(c.GetCells()))
	good := func(region, model uint32, figures ...uint64) bool {
		return region < regions && model < models && !slices.ContainsFunc(figures, func(f uint64) bool { return f >= maxFigure })
	}
	all := true
	for _, m := range c.GetCommon() {
		all = all && m < models
	}
	for _, r := range c.GetSteady() {
		all = all && r < regions
	}
	for _, k := range c.GetKnown() {
		all = all && good(k.GetRegion(), k.GetModel(), k.GetListed())
	}
	for _, f := range c.GetBasis().GetFigures() {
		all = all && good(f.GetRegion(), f.GetModel(), f.GetCapacity(), f.GetLoad(), f.GetWait(), f.GetResidence(), f.GetSlowdown()) && f.GetStray() >= -1_000_000 && f.GetStray() <= 1_000_000
	}
	for _, asked := range []*Asked{c.GetAsked(), c.GetBasis().GetAsked()} {
		for _, a := range slices.Concat(asked.GetCells(), asked.GetMix(), asked.GetUses()) {
			all = all && a.GetModel() < models && a.GetCell() <= cells && a.GetTimes() < maxDemand
		}
		for _, h := range asked.GetHosts() {
			all = all && h.GetMillionths() <= 1_000_000 && checkText("host", h.GetHost()) == nil
		}
		for _, a := range slices.Concat(asked.GetCells(), asked.GetUses()) {
			all = all && a.GetCell() < cells
		}
	}
	if !all {
		return errEntry
	}
	return nil
}
