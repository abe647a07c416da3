package variants

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A step has a letter for each pod's weights, or a dash. A bar separates sources, and "!" expects an alarm.
func TestObserve(t *testing.T) {
	for name, steps := range map[string]string{
		"two models":            "aa|bb! a-|bb! aa|bb! aa|--",
		"rollout":               "aaa- aaab -aab baab b-ab bbab bb-b",
		"start in a rollout":    "aab abb bbb",
		"rollout by source":     "a|a -|a b|a b|- b|b",
		"blue and green":        "a|- a|- a|b -|b",
		"two models, one list":  "ab ab ab! abb! aa",
		"a second model, later": "a|- a|- a|b a|b a|b!",
	} {
		var h History
		for i, step := range strings.Fields(steps) {
			step, want := strings.CutSuffix(step, "!")
			pods := map[core.PodID]Pod{}
			for at, c := range step {
				if c != '|' && c != '-' {
					pods[core.PodID(rune('0'+at))] = Pod{strings.Count(step[:at], "|"), core.Fingerprint{ConfigHash: uint64(c)}}
				}
			}
			if got := h.Observe(time.Unix(0, 0).Add(time.Duration(i)*Stalled/2), pods); got != want {
				t.Errorf("%s, step %d: got %t", name, i, got)
			}
		}
	}
}
