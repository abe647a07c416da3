package node

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
)

func TestCacheHitRateOfARegion(t *testing.T) {
	tokens := func(hits, queries uint64) regions.ModelStatus {
		return regions.ModelStatus{Name: "m", CacheHits: hits, CacheQueries: queries}
	}
	for name, c := range map[string]struct {
		agents []regions.ModelStatus
		want   *float64
	}{
		"the same pods":            {[]regions.ModelStatus{tokens(75, 100), tokens(75, 100)}, new(0.75)},
		"unequal traffic":          {[]regions.ModelStatus{tokens(90, 100), tokens(10, 300)}, new(0.25)},
		"an agent without figures": {[]regions.ModelStatus{tokens(0, 0), tokens(75, 100)}, new(0.75)},
		"no hits":                  {[]regions.ModelStatus{tokens(0, 100)}, new(0.0)},
		"not reported":             {[]regions.ModelStatus{tokens(0, 0)}, nil},
	} {
		var reports []regions.Report
		for i := range c.agents {
			status := &regions.Status{Region: "eu", Agent: regions.AgentID(fmt.Sprint("a", i)), Models: c.agents[i : i+1]}
			reports = append(reports, regions.Report{Status: status})
		}
		merged := regions.NewSnapshot(reports).Region("eu").Model("m")
		if got := modelToAPI(merged, director.Supply{}).CacheHitRate; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: wrong rate from %d hits of %d", name, merged.CacheHits, merged.CacheQueries)
		}
	}
}
