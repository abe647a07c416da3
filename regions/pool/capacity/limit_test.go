package capacity_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

func TestLimit(t *testing.T) {
	type report struct {
		at, running, waiting int // at is in seconds
		kv                   core.Permille
		want                 int // of at most 256 slots
	}
	for name, reports := range map[string][]report{
		"memory fills first": {
			{0, 0, 0, 0, 256}, {1, 40, 0, 400, 90}, {2, 95, 0, 950, 90},
			{3, 0, 0, 0, 90}, // an idle pod remembers the size of its sequences
		},
		"slots fill first": {{0, 200, 0, 100, 256}},
		"a brief queue":    {{0, 30, 5, 0, 256}, {1, 35, 0, 0, 256}},
		"a burst of prompts": {
			{0, 3, 50, 0, 256}, {1, 15, 38, 0, 39}, {2, 27, 26, 0, 51}, {5, 53, 0, 0, 256},
		},
		"an unknown maximum": {
			{0, 32, 4, 0, 256}, {1, 32, 6, 0, 32}, {2, 20, 0, 0, 32}, {10, 20, 0, 0, 32}, {11, 20, 0, 0, 34},
			{12, 32, 2, 0, 34}, {13, 32, 2, 0, 32},
		},
		"a mistaken maximum": {
			{0, 2, 9, 0, 256}, {1, 2, 9, 0, 2}, {2, 2, 0, 0, 3}, {3, 3, 0, 0, 5}, {4, 5, 0, 0, 9}, {5, 9, 0, 0, 17},
		},
		"slow prompts":     {{0, 2, 9, 0, 256}, {1, 2, 9, 0, 2}, {2, 3, 8, 0, 5}, {3, 11, 0, 0, 256}},
		"one long prompt":  {{0, 40, 0, 0, 256}, {1, 3, 2, 0, 256}, {2, 2, 4, 0, 2}, {3, 6, 0, 0, 256}},
		"the first prompt": {{0, 1, 1, 0, 256}, {1, 1, 1, 0, 1}, {2, 1, 1, 0, 1}, {3, 1, 0, 0, 256}},
		"stalled":          {{0, 40, 0, 0, 256}, {1, 3, 2, 0, 256}, {2, 2, 4, 0, 2}, {3, 6, 0, 0, 30}},
		"nothing runs yet": {{0, 0, 1, 0, 256}, {1, 0, 1, 0, 1}, {2, 0, 0, 0, 256}},
		"never no slot":    {{0, 0, 1, 0, 256}, {1, 0, 1, 0, 1}, {2, 1, 1, 1000, 1}},
	} {
		var l capacity.Limit
		for _, r := range reports {
			now := time.Unix(int64(1_700_000_000+r.at), 0)
			load := capacity.Load{Running: r.running, Waiting: r.waiting, Stalled: name == "stalled", Service: time.Second}
			if name != "the first prompt" {
				load.Served = uint64(r.at)
			}
			l = l.Memory(r.running, r.kv, now).Queue(load, now)
			if got := l.Slots(256); got != r.want {
				t.Errorf("%s: %d slots after %+v", name, got, r)
			}
		}
	}
}

// TestBatchSize follows a pod of a model whose pods have stopped at 32 sequences before.
func TestBatchSize(t *testing.T) {
	type report struct{ at, running, waiting, want int } // at is in seconds
	for name, reports := range map[string][]report{
		"it does not drift":     {{0, 32, 1, 32}, {60, 20, 0, 32}, {600, 20, 0, 32}},
		"a full pod is tested":  {{0, 32, 1, 32}, {1, 32, 0, 32}, {10, 32, 0, 33}, {11, 32, 1, 32}},
		"a mistake is undone":   {{0, 32, 1, 32}, {10, 32, 0, 33}, {11, 33, 0, 34}, {12, 34, 0, 36}, {13, 36, 0, 40}},
		"a larger pod":          {{0, 40, 0, 256}, {1, 32, 1, 256}},
		"a queue at other size": {{0, 31, 1, 256}},
	} {
		var l capacity.Limit
		for _, r := range reports {
			now := time.Unix(int64(1_700_000_000+r.at), 0)
			l = l.Queue(capacity.Load{Running: r.running, Waiting: r.waiting, Service: time.Second, Plateau: 32}, now)
			if got := l.Slots(256); got != r.want {
				t.Errorf("%s: %d slots after %+v", name, got, r)
			}
		}
	}
}
