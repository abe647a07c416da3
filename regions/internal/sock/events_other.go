//go:build !linux

package sock

func watchHangup(*conn) bool { return false }

func forgetHangup(*conn) {}
