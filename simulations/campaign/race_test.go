//go:build race

package campaign_test

// The race detector is ten times slower, and every eighth drill exercises the same concurrent
// code.
func init() { step = 8 }
