// Package seedtest shortens tests that repeat one check with several seeds.
package seedtest

import "testing"

// Count returns how many of all seeds to run: one with go test -short, which make test uses outside CI. It does not suit a
// test whose bound applies to a sum or a mean over its seeds.
func Count(all uint64) uint64 {
	if testing.Short() {
		return min(all, 1)
	}
	return all
}
