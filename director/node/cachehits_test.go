package node

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestCacheHitRateOfARegion(t *testing.T) {
	tokens := func(hits, queries uint64) core.ModelStatus {
		return core.ModelStatus{Name: "m", CacheHits: hits, CacheQueries: queries}
	}
	for name, c := range map[string]struct {
		agents []core.ModelStatus
		want   *float64
	}{
		"the same pods":            {[]core.ModelStatus{tokens(75, 100), tokens(75, 100)}, new(0.75)},
		"unequal traffic":          {[]core.ModelStatus{tokens(90, 100), tokens(10, 300)}, new(0.25)},
		"an agent without figures": {[]core.ModelStatus{tokens(0, 0), tokens(75, 100)}, new(0.75)},
		"no hits":                  {[]core.ModelStatus{tokens(0, 100)}, new(0.0)},
		"not reported":             {[]core.ModelStatus{tokens(0, 0)}, nil},
	} {
		var reports []core.Report
		for i := range c.agents {
			status := &core.Status{Region: "eu", Agent: core.AgentID(fmt.Sprint("a", i)), Models: c.agents[i : i+1]}
			reports = append(reports, core.Report{Status: status})
		}
		merged := core.NewSnapshot(reports).Region("eu").Model("m")
		if got := modelToAPI(merged, director.Supply{}).CacheHitRate; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: wrong rate from %d hits of %d", name, merged.CacheHits, merged.CacheQueries)
		}
	}
}
