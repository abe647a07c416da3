// Package faults applies seeded faults, singly and in pairs, to fleets of live processes on an emulated WAN, and checks
// what clients and bills show. Run it with make suite NAME=faults; a plain go test runs only the unit tests.
//
// Suggested reading order:
//
//  1. history.go and check.go: what a run records, and the rules that it must meet.
//  2. catalog_test.go and scenario_test.go: the faults, and how a seed combines them.
//  3. run_test.go: the course of one scenario.
//  4. fleet_test.go, config_test.go, inject_test.go, damage_test.go and load_test.go: the processes, their faults
//     and the clients.
package faults
