package hitrate

import (
	"maps"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var start = time.Unix(1_800_000_000, 0)

func TestSources(t *testing.T) {
	var m Tracker
	m.AddScraped(start, "both", Tokens{100, 80})
	m.AddResponse(start, "both", "a", Tokens{50, 10})
	m.AddScraped(start, "cold", Tokens{100, 0})
	m.AddScraped(start, "idle", Tokens{})
	m.AddResponse(start, "silent", "a", Tokens{100, 0})
	m.AddResponse(start, "responses", "a", Tokens{100, 0})
	m.AddResponse(start, "responses", "a", Tokens{100, 90})
	m.AddResponse(start, "responses", "b", Tokens{10, 5})
	m.AddResponse(start, "responses", "silent", Tokens{1000, 0})
	want := map[core.ModelName]Tokens{"both": {100, 80}, "cold": {100, 0}, "responses": {210, 95}}
	if got := m.Recent(start); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOldPromptsAreForgotten(t *testing.T) {
	var m Tracker
	m.AddScraped(start, "m", Tokens{100, 0})
	m.AddScraped(start.Add(time.Minute), "m", Tokens{10, 9})
	for i, want := range []Tokens{{110, 9}, {10, 9}, {}} {
		elapsed := time.Duration(4+i) * time.Minute
		if got := m.Recent(start.Add(elapsed))["m"]; got != want {
			t.Errorf("after %v: got %v, want %v", elapsed, got, want)
		}
	}
	if len(m.windows) > 0 {
		t.Errorf("the meter still holds %v", m.windows)
	}
}

func TestSince(t *testing.T) {
	for counters, want := range map[Tokens]Tokens{{130, 60}: {30, 10}, {20, 10}: {}, {200, 10}: {}} {
		if got := counters.Since(Tokens{100, 50}); got != want {
			t.Errorf("%v: got %v, want %v", counters, got, want)
		}
	}
}
