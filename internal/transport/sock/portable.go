//go:build !linux || !(amd64 || arm64) || race

package sock

import (
	"errors"
	"syscall"
)

// The race detector needs these calls too: it learns from them that a write precedes the matching read.

func receive(fd uintptr, p []byte) (int, syscall.Errno) { return result(syscall.Read(int(fd), p)) }

func send(fd uintptr, p []byte, _ bool) (int, syscall.Errno) {
	return result(syscall.Write(int(fd), p))
}

func result(n int, err error) (int, syscall.Errno) {
	errno, _ := errors.AsType[syscall.Errno](err)
	return max(0, n), errno
}

const canHold = false

func push(uintptr) {}
