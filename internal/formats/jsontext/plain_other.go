//go:build !amd64

package jsontext

const hasVectors = false

func skipPlain([]byte) int { return 0 }

func skipSet([]byte, *Set) int { return 0 }
