package watchdog_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

func TestHolds(t *testing.T) {
	answered := time.Unix(1000, 0)
	before, after := answered.Add(-time.Second), answered.Add(time.Second)
	const held = 30 * time.Second
	for name, c := range map[string]struct {
		requests []watchdog.Unanswered
		want     []time.Duration
	}{
		"the only one since the check": {[]watchdog.Unanswered{{Bytes: 9000, Sent: before}, {Bytes: 100, Sent: after}}, []time.Duration{0, held}},
		"one stands out":               {[]watchdog.Unanswered{{Bytes: 100, Sent: after}, {Bytes: 9000, Sent: after}, {Bytes: 200, Sent: after}}, []time.Duration{0, held, 0}},
		"ordinary traffic":             {[]watchdog.Unanswered{{Bytes: 300, Sent: after}, {Bytes: 900, Sent: after}, {Bytes: 100, Sent: after}}, []time.Duration{0, 0, 0}},
		"all that are huge":            {[]watchdog.Unanswered{{Bytes: 1 << 20, Sent: before}, {Bytes: 2 << 20, Sent: after}, {Bytes: 100, Sent: after}}, []time.Duration{watchdog.Forever, watchdog.Forever, 0}},
	} {
		if got := watchdog.Holds(c.requests, answered); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
