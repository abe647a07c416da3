//go:build !linux

package tritontest

import "os"

// reserve returns the address unchanged: only Linux lets a listener bind a reserved port.
func reserve(address string) (string, *os.File) { return address, nil }
