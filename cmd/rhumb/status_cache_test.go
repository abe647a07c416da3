package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestStatusShowsKnownCacheHitRates(t *testing.T) {
	all := regionList{
		{ID: "old", Models: []adminapi.Model{{Name: "m"}}},
		{ID: "eu", Models: []adminapi.Model{{Name: "m", CacheHitRate: new(0.874)}, {Name: "cold", CacheHitRate: new(0.0)}}},
		{ID: "lost", Heard: "not", Models: []adminapi.Model{{Name: "m", CacheHitRate: new(0.5)}}},
	}
	lines := strings.Split(all.full(), "\n")
	column := max(0, strings.Index(lines[0], "CACHED"))
	for i, want := range []string{"CACHED", "-", "87%", "0%", "-"} {
		if got := strings.Fields(lines[i][column:])[0]; got != want {
			t.Errorf("line %d has %q, want %q:\n%s", i, got, want, all.full())
		}
	}
	if got := all[:1].full(); strings.Contains(got, "CACHED") {
		t.Errorf("the column is shown without any rate:\n%s", got)
	}
	if got, err := json.Marshal(all[:2]); err != nil || strings.Count(string(got), `"cache_hit_rate"`) != 2 {
		t.Errorf("got %s, %v; want two rates", got, err)
	}
}

func TestStatusShowsHowFullCachesAre(t *testing.T) {
	all := regionList{{ID: "eu", Models: []adminapi.Model{
		{Name: "resnet"},
		{Name: "unsized", Caches: &adminapi.Caches{}},
		{Name: "idle", Caches: &adminapi.Caches{SizeKnown: true, Fill: new(0.0)}},
		{Name: "full", Caches: &adminapi.Caches{SizeKnown: true, ContextTokens: 13, Fill: new(1.3), HeldBack: 7}},
	}}}
	lines := strings.Split(all.full(), "\n")
	column := max(0, strings.Index(lines[0], "CONTEXTS"))
	for i, want := range []string{"CONTEXTS HELD", "- -", "unknown -", "0% -", "130% 7"} {
		if got := strings.Join(strings.Fields(lines[i][column:])[:2], " "); got != want {
			t.Errorf("line %d has %q, want %q:\n%s", i, got, want, all.full())
		}
	}
	got, err := json.Marshal(all)
	if err != nil || strings.Count(string(got), `"caches"`) != 3 || strings.Count(string(got), `"fill"`) != 2 {
		t.Errorf("got %s, %v; want three caches, two of them of known size", got, err)
	}
}

func TestServeCacheOverflowFlag(t *testing.T) {
	for value, isValid := range map[string]bool{"wait": true, "ignore": true, "hold": false} {
		f := serveFlags{backends: []string{"http://127.0.0.1:8000"}, listen: defaultServeAddr, admin: defaultServeAdmin, cacheOverflow: value}
		src, err := f.source()
		if (err == nil) != isValid || slices.Contains(src.Flags, config.Flag{Name: "--cache-overflow", Path: "agent.cache_overflow", Value: value}) != isValid {
			t.Errorf("%s: got %q, %v", value, src.Flags, err)
		}
	}
}
