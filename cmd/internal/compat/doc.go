// Package compat tests that the stored data of every release still opens, and that the commands, settings, routes and
// metrics of the latest release still work. See cmd/internal/compat/README.md.
//
// Each test describes the current code as lines of text, and fails if a line that the same test produced
// for a release is missing. Additional lines are allowed.
package compat
