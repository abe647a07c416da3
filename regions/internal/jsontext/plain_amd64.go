package jsontext

import "golang.org/x/sys/cpu"

var hasVectors = cpu.X86.HasAVX2

// skipPlain returns the length of a prefix of p that has no quote or control character, and no backslash
// that is not followed by "n". It stops at the first such byte, or within the last 32.
//
//go:noescape
func skipPlain(p []byte) int
