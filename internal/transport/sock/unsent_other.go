//go:build !linux

package sock

func limitUnsent(uintptr) {}
