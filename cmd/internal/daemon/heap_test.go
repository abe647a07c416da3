package daemon

import "testing"

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name          string
		live, scanned uint64
		want          int
	}{
		{"before the first collection", 0, 0, 100},
		{"a small heap keeps the default", 10 * mib, 5 * mib, 100},
		{"the least headroom", 64 * mib, 8 * mib, 25},
		{"a heap of pointers", 400 * mib, 400 * mib, 50},
		{"open streams", 200 * mib, 80 * mib, 20},
		{"long prompts", 2000 * mib, 80 * mib, 10},
	} {
		if got := gcPercent(c.live, c.scanned); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}
