// Package simulations defines drills. A drill is a failure scenario: a fleet, its
// clients and load, a timeline of faults, and expectations. The same [Drill] runs
// in virtual time, on local processes or against a real fleet, and every runner
// produces a [Result]. The file format is described in docs/drill-format.md.
//
// Suggested reading order:
//
//  1. drill.go, timeline.go, faults.go and expect.go: the drill format.
//  2. parse.go, defaults.go and validate.go: loading a drill.
//  3. recorder.go, measure.go and result.go: measuring a run.
//  4. Package engine: the virtual-time runner.
//  5. Packages liverun and gameday: the multi-process and real-fleet runners.
//  6. Packages baseline, campaign and report: comparing routing policies.
//
// README.md lists the remaining packages.
package simulations
