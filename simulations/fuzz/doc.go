// Package fuzz is a scenario fuzzer. It generates random drills, runs them in virtual time
// while checking invariants, and minimizes the drills that fail.
package fuzz
