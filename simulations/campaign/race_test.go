//go:build race

package campaign_test

// The race detector is ten times slower, and every eighth drill exercises the same concurrent
// code. The build without it checks that a second run gives the same results.
func init() { step, repeats = 8, false }
