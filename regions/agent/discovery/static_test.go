package discovery

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Agents in one process may share a source. The race detector finds any state that its runs share.
func TestStaticRunsSeveralTimesAtOnce(t *testing.T) {
	source, err := NewStatic([]core.Pod{{ID: "a", HTTP: netip.MustParseAddrPort("192.0.2.1:8000"), Models: []core.PodModel{{Name: "llama"}}}})
	if err != nil {
		t.Fatal(err)
	}
	const runs = 8
	var found atomic.Int64
	var all sync.WaitGroup
	for range runs {
		all.Go(func() {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			_ = source.Run(ctx, func(pods []core.Pod) {
				found.Add(int64(len(pods)))
				stop()
			})
		})
	}
	if all.Wait(); found.Load() != runs {
		t.Errorf("%d runs found %d pods, want one each", runs, found.Load())
	}
}
