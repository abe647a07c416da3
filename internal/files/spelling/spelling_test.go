package spelling

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestNearest(t *testing.T) {
	known := []string{"listen", "log", "region", "regions", "ttl"}
	for name, want := range map[string]string{
		"lisetn": "listen", "Region": "region", "regionz": "region", "tll": "ttl", "tt": "ttl", "lg": "log",
		"x": "", "zone": "", "": "", "listening": "", strings.Repeat("listen", 1000): "",
	} {
		if got := Nearest(name, known); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}

// TestDistance: it is a metric, and no edit counts twice.
func TestDistance(t *testing.T) {
	word := rapid.StringMatching("[ab]{0,6}")
	rapid.Check(t, func(t *rapid.T) {
		a, b, c := word.Draw(t, "a"), word.Draw(t, "b"), word.Draw(t, "c")
		ab := distance(a, b)
		if ab != distance(b, a) || (ab == 0) != (a == b) || distance(a, c) > ab+distance(b, c) || distance(a, a+"x") != 1 {
			t.Fatalf("%q %q %q: %d", a, b, c, ab)
		}
	})
}

func TestDidYouMean(t *testing.T) {
	known := []string{"region", "director"}
	for name, want := range map[string]string{"regoin": "did you mean region?", "zzz": "use one of region, director", strings.Repeat("r", 99): "use one of region, director"} {
		if got := DidYouMean(name, known); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}
