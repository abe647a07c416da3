package jsontext

import "golang.org/x/sys/cpu"

var hasVectors = cpu.X86.HasAVX2

// skipPlain returns the length of a prefix of p that is valid content of a string. It stops where [StringRun] does, at
// the escape sequences \b and \u, or within the last 64 bytes.
//
//go:noescape
func skipPlain(p []byte) int

// skipBase64 returns a length that is less than 32 bytes short of [Base64Run].
//
//go:noescape
func skipBase64(p []byte) int
