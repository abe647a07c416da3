package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
)

func TestSmallRequestsSayLittleAboutALargeOne(t *testing.T) {
	small := regions.Request{PromptBytes: 700, MaxTokens: 8}
	for name, c := range map[string]struct {
		served, held regions.Request
		isPatient    bool
	}{
		"the same size":             {small, small, false},
		"twice the size":            {small, regions.Request{PromptBytes: 1400, MaxTokens: 16}, false},
		"a longer prompt":           {small, regions.Request{PromptBytes: 2600, MaxTokens: 8}, true},
		"a longer response":         {small, regions.Request{PromptBytes: 700, MaxTokens: 60}, true},
		"the first without a limit": {small, regions.Request{PromptBytes: 700}, true},
		"a longer stream":           {small, regions.Request{PromptBytes: 700, Streams: true}, false},
		"a large one after others":  {regions.Request{PromptBytes: 2600}, regions.Request{PromptBytes: 2600}, false},
	} {
		r := newRegion(t, "a=llama:4")
		for range 5 {
			r.start(c.served).Done(r.now, regions.Outcome{End: regions.EndServed, Took: 300 * time.Millisecond})
		}
		due := evict.OverdueFactor * r.start(c.held).Usual(r.now, c.held.PromptBytes, c.held.Streams)
		isRight := due > 0 && due <= 25*time.Second
		if c.isPatient {
			isRight = due == 2*time.Minute
		}
		if !isRight {
			t.Errorf("%s is overdue after %v", name, due)
		}
	}
}
