// Package compat tests that the commands, settings, routes, metrics and stored
// formats of every release still work. See cmd/internal/compat/README.md.
//
// Each test describes the current code as lines of text, and fails if a line that the same test produced
// for a release is missing. Additional lines are allowed. The regenerate script runs the same tests in
// each released commit, so they must compile there too.
package compat
