//go:build !linux

package sock

func watchHangup(*conn) bool { return false }

func watchInput(*conn) bool { return false }

func forgetEvents(*conn) {}
