package pool

import (
	"math"
	"time"
)

// crowdingMemory is about how many of the latest requests show a model's crowding. Fewer than a quarter of that show nothing.
const crowdingMemory = 256

// crowding learns how much a larger batch slows a model's requests. It fits a line to their batches and the logarithms of their paces.
type crowding struct {
	sampled                        time.Time
	samples, batch, pace           float64 // batch and pace are means
	batchVar, paceVar, covariation float64
}

// add records the pace of a finished request, and the mean size of its batch.
func (c *crowding) add(now time.Time, batch, pace float64) {
	if pace <= 0 {
		return
	}
	c.sampled, c.samples = now, min(c.samples+1, crowdingMemory)
	weight, x, y := 1/c.samples, batch-c.batch, math.Log(pace)-c.pace
	c.batch += weight * x
	c.pace += weight * y
	c.batchVar = (1 - weight) * (c.batchVar + weight*x*x)
	c.paceVar = (1 - weight) * (c.paceVar + weight*y*y)
	c.covariation = (1 - weight) * (c.covariation + weight*x*y)
}

// value returns what each further request in a batch adds to a request's time, as a fraction of its time alone, less one
// standard error. It is 0 if no request has finished within typical, the time of a typical request. The pods may then have slowed
// down, which only the requests that they keep can show.
func (c *crowding) value(now time.Time, typical time.Duration) float64 {
	if c.samples < crowdingMemory/4 || c.batchVar < 0.01 || now.Sub(c.sampled) > typical {
		return 0
	}
	slope := c.covariation / c.batchVar
	chance := math.Sqrt(max(0, c.paceVar/c.batchVar-slope*slope) / c.samples)
	slope = min(max(0, slope-chance), 1/c.batch) // at worst, the requests take turns
	return slope / (1 - slope*(c.batch-1))
}

// meanBatch returns the mean of the batches in which the lease's request began and has just ended.
func (l *Lease) meanBatch(now time.Time) float64 {
	b := l.backend
	return float64(l.demand.batch+b.load(now)+1) / 2 / float64(max(1, b.workers.scale(1), b.pod.ranks.count()))
}
