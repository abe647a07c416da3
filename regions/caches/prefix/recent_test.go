package prefix_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

func TestRecentTextCountsEachTextOnce(t *testing.T) {
	const pause = 30 * time.Second
	var recent prefix.RecentText
	now := time.Unix(1e9, 0)
	recent.Add(now, prefix.Match{}, 10_000)

	now = now.Add(pause + 900*time.Millisecond)
	history := prefix.Match{Whole: prefix.Sent{Bytes: 10_000, Age: pause}}
	if got := recent.Besides(now, history); got != 0 {
		t.Errorf("a lone conversation has %d bytes beside it", got)
	}

	recent.Add(now, prefix.Match{Whole: prefix.Sent{Bytes: 6000, Age: pause}}, 7000)
	history.Head = prefix.Sent{Bytes: 6000}
	if got := recent.Besides(now, history); got != 7000 {
		t.Errorf("another conversation with the same head counts as %d bytes, want 7000", got)
	}
	if got := recent.Besides(now, prefix.Match{}); got != 9000 {
		t.Errorf("both conversations count as %d bytes, want 9000", got)
	}
}
