//go:build !race

package virtualtime

// Raced reports whether the race detector is enabled.
const Raced = false
