package quota_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// BenchmarkFleet has three agents serve 1,000 requests per second each, spread evenly over the keys, until
// the minute's window is full and every agent has served every key. It reports the memory of one ledger,
// and the payload bytes that each agent sends to each peer and that a new agent receives when it joins.
func BenchmarkFleet(b *testing.B) {
	limits := quota.Limits{RequestsPerMinute: 1e9, ConcurrentStreams: 1e9, TokensPerMinute: 1e12, TokensPerDay: 1e12}
	for _, keys := range []int{10, 100_000} {
		b.Run(fmt.Sprint(keys, "keys"), func(b *testing.B) {
			for b.Loop() {
				const seconds = 100
				before, f, n := liveHeap(), newFleet(b), 0
				agents := []*member{f.start("a"), f.start("b"), f.start("c")}
				for range seconds * time.Second / quota.Tick {
					for range 100 {
						for _, m := range agents {
							f.request(m, fmt.Sprint(n%keys), limits, 700)
						}
						n++
					}
					f.run(quota.Tick)
				}
				b.ReportMetric(float64(liveHeap()-before)/3/1e6, "MB/ledger")
				b.ReportMetric(float64(f.bytes)/6/seconds, "B/s/peer")
				f.run(time.Second)
				f.bytes = 0
				f.start("d")
				f.run(time.Second)
				b.ReportMetric(float64(f.bytes), "B/join")
			}
		})
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
