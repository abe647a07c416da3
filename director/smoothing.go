package director

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// spillsBursts reports whether plans leave a region's chance bursts to its gateways.
func (p *planner) spillsBursts(region int) bool { return p.calm && !keepsBursts(p.places[region]) }

// keepsBursts reports whether a region may have nowhere to send a burst. Every region with a geography reports that it
// is restricted, even if none of its requests is, so there only a long queue shows this.
func keepsBursts(region Place) bool {
	return region.Restricted && len(region.Geographies) == 0
}

// failingOver reports whether a region was lost recently. Its clients arrive elsewhere too gradually to tell from
// chance, and then use up the room that spillover needs.
func (p *planner) failingOver() bool {
	for i := range p.regions {
		if p.places[i].Verdict.State == Lost && p.now.Sub(p.regions[i].Heard) < failoverTime {
			return true
		}
	}
	return false
}

// smoothLoad sets f.Lasting, f.Mean and f.Window.
//
// Answers are cached for at least [TurnEvery], so a spike of shorter requests is over before clients can move, and is
// always averaged out. While spillover absorbs bursts, the time constant is half as long as the load has been
// steady, up to calmWindow. Lasting holds still within a band of one standard deviation. After a change, the band lies
// above the average. It is centered as the window grows, or it would keep every peak and leave slots unused.
func (p *planner) smoothLoad(region int, f *Figures, before Figures) {
	passed := p.now.Sub(p.in.Control.Landed)
	spike := TurnEvery - f.Residence.Duration()
	switch {
	case f.Residence <= 0 || before.Residence <= 0 || passed < 0:
		f.Mean = f.Load
		f.Lasting = f.Load
	case !p.spillsBursts(region) || f.Wait.Duration() > longWait:
		if f.Load < before.Lasting {
			spike = fallTime
		}
		f.Mean = approach(before.Lasting, f.Load, passed, spike)
		f.Lasting = f.Mean
	default:
		window := min(before.Window.Duration()+passed/2, longestWindow(f.Load, before.Mean))
		f.Window = core.MicrosOf(window)
		f.Mean = approach(before.Mean, f.Load, passed, max(spike, window))
		least := f.Mean - loadSigma(f.Mean)*core.MilliSlots(window)/core.MilliSlots(2*calmWindow)
		f.Lasting = clamp(before.Lasting, least, least+loadSigma(f.Mean))
	}
}

// smoothCapacity averages a full region's capacity while it has the same pods. Agents lower a pod's slots whenever
// prompts queue in it, and raise them a second later.
func (p *planner) smoothCapacity(f *Figures, before Figures) {
	isFull := max(f.Load, f.Mean) > min(f.Capacity, before.Capacity)
	if isFull && f.Pods == before.Pods {
		f.Capacity = approach(before.Capacity, f.Capacity, p.now.Sub(p.in.Control.Landed).Abs(), TurnEvery)
	}
}

// longestWindow returns calmWindow for a load within chance of the mean, and almost nothing for one well beyond it.
// There is no threshold, because directors that sample a load at different moments must still agree.
func longestWindow(load, mean core.MilliSlots) time.Duration {
	const steepness = 8 // leaves 96% of the window at two standard deviations, and 9% at four
	sigmas := math.Abs(float64(load-mean)) / float64(loadSigma(max(1, load, mean)))
	return time.Duration(float64(calmWindow) / (1 + math.Pow(sigmas/surgeSigmas, steepness)))
}

// loadSigma returns the standard deviation of a load of requests that arrive at random.
func loadSigma(load core.MilliSlots) core.MilliSlots {
	return core.MilliSlots(math.Sqrt(float64(load * core.Slots(1))))
}

// steadied returns d with each cell's count kept at its earlier value if it has fallen only by chance. A count is at most
// a third too high, so that many small cells cannot outweigh a large one.
func (d Demand) steadied(before Demand) Demand {
	latest := d.Cells
	d.Cells = make(map[core.ModelName]map[core.CellID]int64, len(latest))
	for m, counts := range latest {
		held := make(map[core.CellID]int64, len(counts))
		for c, n := range counts {
			chance := int64(surgeSigmas * math.Sqrt(float64(n)))
			held[c] = n + clamp(before.Cells[m][c]-n, 0, min(chance, n/3))
		}
		d.Cells[m] = held
	}
	return d
}

// approach advances an exponential moving average with the time constant over.
func approach[T ~int64](from, to T, passed, over time.Duration) T {
	if over <= 0 {
		return to
	}
	return from + T(float64(to-from)*(1-math.Exp(-passed.Seconds()/over.Seconds())))
}

func clamp[T ~int64](x, least, most T) T { return min(max(x, least), most) }
