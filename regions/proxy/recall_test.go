package proxy

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func waitingRecall(isWanted func() bool) *recall {
	return &recall{isWanted: isWanted, cancel: func() {}, waits: func() bool { return true }}
}

func TestRecallsPollEachRequestUntilItIsRecalledOrRemoved(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var r recalls
		for range 2 { // polling starts again after it has ended
			var polls [3]atomic.Int32
			var all [3]*recall
			for i := range all {
				all[i] = waitingRecall(func() bool { return polls[i].Add(1) == 2 && i == 1 })
				r.add(all[i])
			}
			<-time.After(recallEvery + time.Millisecond)
			r.remove(all[0])
			<-time.After(2 * recallEvery)
			r.remove(all[2])
			r.remove(all[1])
			<-time.After(recallEvery)
			for i, want := range []int32{1, 2, 3} {
				if got, recalled := polls[i].Load(), all[i].watch(nil); got != want || recalled != (i == 1) {
					t.Errorf("request %d: got %d polls, want %d; recalled is %t", i, got, want, recalled)
				}
			}
			r.mu.Lock()
			if r.isPolling {
				t.Error("polling goes on without requests")
			}
			r.mu.Unlock()
		}
	})
}

func TestRecallsNeedNoTimerForEachRequest(t *testing.T) {
	r, c := recalls{isPolling: true}, waitingRecall(nil)
	if allocs := testing.AllocsPerRun(100, func() { r.add(c); r.remove(c) }); allocs > 0 {
		t.Errorf("got %v allocations, want none", allocs)
	}
}
