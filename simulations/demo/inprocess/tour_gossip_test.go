package inprocess

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestStatusesMissedAtTheEndAreCounted(t *testing.T) {
	now := time.Unix(100, 0)
	for age, want := range map[time.Duration]int{600 * time.Millisecond: 0, 15 * time.Second: 29} {
		b := statusCounter{lastSent: map[core.RegionID]time.Time{"eu": now.Add(-age)}}
		if b.finish(now); b.missed != want {
			t.Errorf("last status %v ago: %d missed, want %d", age, b.missed, want)
		}
	}
}
