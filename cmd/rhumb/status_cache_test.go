package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestStatusShowsKnownCacheHitRates(t *testing.T) {
	all := regionList{
		{ID: "old", Models: []adminapi.Model{{Name: "m"}}},
		{ID: "eu", Models: []adminapi.Model{{Name: "m", CacheHitRate: new(0.874)}, {Name: "cold", CacheHitRate: new(0.0)}}},
		{ID: "lost", Heard: "not", Models: []adminapi.Model{{Name: "m", CacheHitRate: new(0.5)}}},
	}
	lines := strings.Split(all.String(), "\n")
	column := max(0, strings.Index(lines[0], "CACHED"))
	for i, want := range []string{"CACHED", "-", "87%", "0%", "-"} {
		if got := strings.Fields(lines[i][column:])[0]; got != want {
			t.Errorf("line %d has %q, want %q:\n%s", i, got, want, all)
		}
	}
	if got := all[:1].String(); strings.Contains(got, "CACHED") {
		t.Errorf("the column is shown without any rate:\n%s", got)
	}
	if got, err := json.Marshal(all[:2]); err != nil || strings.Count(string(got), `"cache_hit_rate"`) != 2 {
		t.Errorf("got %s, %v; want two rates", got, err)
	}
}
