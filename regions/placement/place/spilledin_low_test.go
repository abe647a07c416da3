package place

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestLowSpilledRequestsDoNotBlockTheWayBack(t *testing.T) {
	var g SpilledIn
	now := time.Unix(1e9, 0)
	g.Count(now, &core.Request{Model: "llama", From: "eu", Class: core.ClassLow}, 1)
	g.Count(now, &core.Request{Model: "llama", From: "us"}, 1)
	if from := g.From(now, "llama"); !slices.Equal(from, []core.RegionID{"us"}) || g.Counts()["llama"] != 2 {
		t.Errorf("blocked %v, with the counts %v", from, g.Counts())
	}
}
