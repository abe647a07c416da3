package meter

import (
	"testing"
	"time"
)

func TestPaceResistsOutliers(t *testing.T) {
	for name, outlier := range map[string]struct {
		output int64
		took   time.Duration
	}{
		"classification": {1, time.Minute},
		"slow reader":    {100, time.Hour},
		"cached answer":  {100_000, time.Millisecond},
	} {
		var p Paces
		for range 100 {
			p.Observe("m", 500, 10*time.Second)
		}
		p.Observe("m", outlier.output, outlier.took)
		if low, high := p.Output("m", 20*time.Second); low != high || low < 900 || low > 1100 {
			t.Errorf("after a %s: %d to %d tokens, want about 1000", name, low, high)
		}
	}
}
