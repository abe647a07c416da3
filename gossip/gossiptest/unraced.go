//go:build !race

package gossiptest

// Raced reports whether the race detector is enabled.
const Raced = false
