package engine

import (
	"math"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

// batchRun is what users and regions saw in the drill batch-backlog.
type batchRun struct {
	errors int
	p99    time.Duration             // of the time to first token, which includes the queue time
	shares map[[2]string]float64     // of DNS answers, by cell and region
	fill   map[core.RegionID]float64 // mean
}

func runBatchDrill(t *testing.T, loads int) batchRun {
	t.Helper()
	d, err := drills.Load("batch-backlog")
	if err != nil {
		t.Fatal(err)
	}
	d.Load, d.Clients.SDK.Retries = d.Load[:loads], 0
	run := batchRun{shares: map[[2]string]float64{}, fill: map[core.RegionID]float64{}}
	seconds, isLow := (d.For - d.Warm).Seconds(), map[uint64]bool{}
	var table *director.Table
	var delays []time.Duration
	_, err = Watch(t.Context(), d, &Rhumb{}, Observer{
		Planned: func(p Planning) { table = p.Table },
		Reached: func(id uint64, l *simulations.Load, _ *simulations.Region) { isLow[id] = l.Priority == "low" },
		Ended: func(id uint64, r simulations.Request) {
			switch {
			case isLow[id], r.Arrived < d.Warm:
			case r.Failed:
				run.errors++
			default:
				delays = append(delays, r.First)
			}
		},
		Second: func(w *World) {
			if w.Now() < d.Warm || w.Now() >= d.For {
				return
			}
			for _, r := range w.regions {
				for _, p := range r.pods {
					run.fill[r.spec.Name] += float64(p.gpu.Running()) / float64(p.model.Slots*len(r.pods)) / seconds
				}
			}
			const networks = 100
			for _, cell := range []core.CellID{"GB", "US", "JP"} {
				for i := range byte(networks) {
					drawn, _ := director.Draw(table, "llama", core.Client{Cell: cell, Unit: core.Unit(netip.AddrFrom4([4]byte{10, 0, i, 0}))})
					run.shares[[2]string{string(cell), string(drawn.Region)}] += 1 / seconds / networks
				}
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(delays)
	run.p99 = delays[len(delays)*99/100]
	return run
}

func TestBatchWorkTakesOnlySpareCapacity(t *testing.T) {
	t.Parallel()
	alone, beside := runBatchDrill(t, 1), runBatchDrill(t, 2)
	t.Logf("alone: %+v\nbeside the job: %+v", alone, beside)
	if beside.errors > alone.errors || beside.p99 >= alone.p99+500*time.Millisecond {
		t.Error("the job harms users")
	}
	for region, fill := range beside.fill {
		if fill <= 0.65 {
			t.Errorf("%s is only %.2f full", region, fill)
		}
	}
	for answer, share := range alone.shares {
		if math.Abs(beside.shares[answer]-share) > 0.05 {
			t.Errorf("the job moves the answers of %v", answer)
		}
	}
}
