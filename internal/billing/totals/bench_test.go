package totals

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// BenchmarkBill fills a gateway's store with 14 months in which every caller is active every day, and reports one month
// by key and model. Run one size at a time, because the peak memory is that of the process.
func BenchmarkBill(b *testing.B) {
	for _, callers := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			g := newGateway(b)
			heapBefore := liveHeap()
			_, peakBefore := resources(b)
			for end := g.time.AddDate(0, 14, 0); g.time.Before(end); g.time = g.time.AddDate(0, 0, 1) {
				g.serveCallers(callers)
				must(b, g.Maintain())
			}
			began, _ := resources(b)
			for b.Loop() {
				report, err := g.Report(usage.Query{Since: "2027-01-01", Until: "2027-01-31", By: []string{"key", "model"}})
				if err != nil || len(report.Rows) != callers || report.Rows[0].Requests != 31 || len(report.Warnings) > 0 {
					b.Fatalf("got %d rows, %q and %v", len(report.Rows), report.Warnings, err)
				}
			}
			ended, peak := resources(b)
			b.ReportMetric((ended-began).Seconds()/float64(b.N), "CPU-s/op")
			b.ReportMetric((liveHeap()-heapBefore)/(1<<20), "kept-MiB")
			b.ReportMetric((peak-peakBefore)/(1<<20), "peak-MiB")
			var disk float64
			for _, file := range g.sheetFiles() {
				info, err := os.Stat(file)
				must(b, err)
				disk += float64(info.Size())
			}
			b.ReportMetric(disk/(1<<20), "disk-MiB")
		})
	}
}

// serveCallers counts a day's tokens for callers whose IDs are as long and as random as UUIDs.
func (g *gateway) serveCallers(callers int) {
	ids, sizes := rand.NewPCG(0, 0), rand.New(rand.NewPCG(uint64(g.time.Unix()), 0))
	for i := range callers {
		tokens := usage.Tokens{Input: 1e5 + sizes.Int64N(1e6), Cached: sizes.Int64N(1e5), Output: sizes.Int64N(1e5)}
		g.Add(&usage.Record{
			Time: g.time, Key: fmt.Sprintf("sso:%016x%016x", ids.Uint64(), ids.Uint64()), Team: fmt.Sprint("team-", i%100),
			Model: "llama", Region: "eu-west", Pod: "p", Outcome: usage.Served, Tokens: tokens, Cost: usage.Money(200 * tokens.Total()),
			Pricing: usage.Basis{Sought: "llama", Found: true},
		})
	}
}

func liveHeap() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// resources returns the process's CPU time and, on Linux, its peak resident bytes.
func resources(b *testing.B) (cpu time.Duration, peak float64) {
	var u syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), float64(u.Maxrss) * 1024
}
