package pool_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

func TestLongPromptsPreferLargeContexts(t *testing.T) {
	for name, c := range map[string]struct {
		contexts       [3]int64 // of the pods a, b and c
		prompt, output int      // in tokens
		want           []core.PodID
	}{
		"short":                 {[3]int64{4000, 8000, 0}, 3000, 0, []core.PodID{"a", "b", "c"}},
		"long":                  {[3]int64{4000, 8000, 32000}, 5000, 0, []core.PodID{"b", "c"}},
		"a long answer":         {[3]int64{4000, 8000, 32000}, 3000, 6000, []core.PodID{"c"}},
		"too long for all":      {[3]int64{4000, 8000, 8000}, 9000, 0, []core.PodID{"b", "c"}},
		"listed before unknown": {[3]int64{4000, 8000, 0}, 5000, 0, []core.PodID{"b"}},
		"unknown before small":  {[3]int64{4000, 8000, 0}, 9000, 0, []core.PodID{"c"}},
	} {
		p, listed := following(new(prefix.Index), "a=llama:8 b=llama:8 c=llama:8"), map[core.BackendID]int64{}
		for i, id := range []core.PodID{"a", "b", "c"} {
			listed[core.BackendID{Pod: id, Model: "llama"}] = c.contexts[i]
		}
		p.SetContextSizes(listed, nil)
		used := map[core.PodID]bool{}
		for id := range uint64(6) {
			req := turn(id, 1)
			req.PromptBytes, req.MaxTokens = 4*c.prompt, int64(c.output)
			used[complete(t, p, epoch, req, 0)] = true
		}
		if got := slices.Sorted(maps.Keys(used)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got pods %v, want %v", name, got, c.want)
		}
	}
}
