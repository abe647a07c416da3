package regionloss

import (
	"fmt"
	"math"
)

const (
	// tail is the share of the requests that may wait longer than the estimate. It is far below an objective's 1%, because
	// waits come in bursts, and because regions do not share their slots as well as one queue would.
	tail = 0.001
	// lag is the share by which the load may exceed its recorded rate for a while, as after the loss itself.
	lag = 0.1
)

// judgeWaits returns whether requests certainly meet the objective. Few slots cause long queues by chance, even far below their
// throughput. The estimate is cautious, so it never fails a model; a simulation decides the rest.
func (c *Case) judgeWaits(parts []Part) Finding {
	if c.Objective <= 0 {
		return Finding{}
	}
	for _, p := range parts {
		var throughput, running, first float64
		for _, i := range p.Regions {
			r := &c.Regions[i]
			throughput += r.Throughput.Known
			running += r.Running
			first = max(first, r.FirstToken)
		}
		rate := c.Rate * confinedTo(parts, p.Regions)
		if rate > 0 && throughput > 0 && first+longWait((1+lag)*rate, throughput, running)*max(1, (1+c.Variation)/2) > c.Objective {
			return Finding{Outcome: Unproven, Reason: fmt.Sprintf("%sthe pods of %s can complete %.1f requests a second%s, but at a load of %.1f a first token may take over %.1f s",
				c.without(), p.What, throughput, c.turns(), rate, c.Objective)}
		}
	}
	return Finding{}
}

// longWait returns the seconds in the queue that only the share tail of requests exceed, by Erlang's C formula.
func longWait(rate, throughput, slots float64) float64 {
	if rate >= throughput {
		return math.Inf(1)
	}
	use := rate / throughput
	slots = max(1, math.Floor(slots))
	blocked := 1.0 // Erlang's B formula
	for n := 1.0; n <= slots; n++ {
		blocked = use * slots * blocked / (n + use*slots*blocked)
	}
	queued := blocked / (1 - use*(1-blocked))
	return max(0, math.Log(queued/tail)) / (throughput - rate)
}
