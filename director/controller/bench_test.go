package controller

import (
	"fmt"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// BenchmarkStep measures a step that does not replan, which runs 200 times a second with a hundred regions. All
// 250 cells have measured RTTs.
func BenchmarkStep(b *testing.B) {
	s := newFixture()
	var reports []core.Report
	var measured Measured
	for i := range 100 {
		status := *s.statuses["eu"].Status
		status.Region = core.RegionID(fmt.Sprintf("r%02d", i))
		status.Agent = core.AgentID(status.Region)
		reports = append(reports, core.Report{Status: &status, Heard: epoch})
		s.found.Of(status.Region).Record(epoch, true)
		for cell := range 250 {
			measured.Reaches = append(measured.Reaches, core.Reach{Cell: core.CellID(fmt.Sprint("c", cell)), Region: status.Region, RTT: 50_000, Blocks: 16})
		}
	}
	step := func() bool {
		s.Measured(measured)
		_, planned := s.Step(epoch, core.NewSnapshot(reports), s.found.Probes(), nil)
		return planned
	}
	step()
	for b.Loop() {
		if step() {
			b.Fatal("unexpected replan")
		}
	}
}
