package jsontext

import "golang.org/x/sys/cpu"

var hasVectors = cpu.X86.HasAVX2

// skipPlain returns the length of a prefix of p that is valid content of a string. It stops where [StringRun] does, at
// the escape sequences \b and \u, or within the last 64 bytes.
//
//go:noescape
func skipPlain(p []byte) int

// skipSet is like [Set.Run], but may stop within the last 32 bytes.
//
//go:noescape
func skipSet(p []byte, s *Set) int
