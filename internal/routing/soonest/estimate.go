package soonest

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Another region must save the fraction worthwhile of a service time, because leaving costs traffic, delays the first token
	// and adds a region that can fail. Smaller differences in load are mostly chance.
	worthwhile = 0.15

	// Each halvingBytes of prompts in a batch add to a request's duration at least the time that it would take alone. The figure
	// is that of an 8B model on an H100. It applies until requests have shown a larger [Region.Crowding].
	halvingBytes = 1_000_000

	// Reading a conversation's history again counts rereadWeight times, because it also delays the pod's other requests.
	rereadWeight = 2

	// minBacklog is the shortest [Region.Backlog] at home for which a request may leave. Free slots do not rule out such a wait:
	// long prompts saturate an engine while most of its slots are free.
	minBacklog = 500 * time.Millisecond
)

// Estimate is how long a request and its conversation's later turns would take in a region. Its terms are in seconds.
type Estimate struct {
	Region core.RegionID
	// Excluded, if it is set, says why the request may not go there. The terms are then 0.
	Excluded Exclusion

	Wait, Travel, Reading, Generation float64 // in this turn
	LaterTurns                        float64 // their travel and generation
	Eviction                          float64 // reading again what full caches drop
	Margin                            float64 // what a change of region must save
}

// Total returns the sum of the terms.
func (e *Estimate) Total() float64 {
	return e.Wait + e.Travel + e.Reading + e.Generation + e.LaterTurns + e.Eviction + e.Margin
}

// reason names the main way in which a target saves time.
func (e *Estimate) reason(home *Estimate) Reason {
	wait, room := home.Wait-e.Wait, home.Eviction-e.Eviction
	switch most := max(wait, room, home.Generation+home.LaterTurns-e.Generation-e.LaterTurns); {
	case home.Reading-e.Reading > max(e.Travel, wait, room):
		return CachedThere
	case wait == most:
		return ShorterWait
	case room == most:
		return CacheRoom
	default:
		return FasterBatch
	}
}

// estimate returns how long the request would take in a region. The present load counts only for this turn, because it will have
// changed by the next.
func (c *comparison) estimate(r *Region) Estimate {
	service, atHome, later := c.service(r), c.home.Service.Seconds(), c.turns-1
	e := Estimate{
		Region: r.ID, Wait: c.wait(r), Travel: (r.RTT + r.Upload).Seconds(), Reading: c.reading(r), Generation: c.generation(r, service),
		Eviction: c.eviction(r), Margin: c.margin(r),
	}
	e.LaterTurns = later * (e.Travel + service)

	// Unless the conversation has moved there, its later turns may return home instead.
	returning, evicted := later*atHome+max(0, c.reading(c.home)-e.Reading), c.eviction(c.home)
	if later > 0 && r != c.resident && returning+evicted < e.LaterTurns+e.Eviction {
		e.LaterTurns, e.Eviction = returning, evicted
	}
	return e
}

// margin returns what a region must save to take the request from the one that has it. A free slot that shortens the wait needs no
// margin, nor does a text's keeper if a copy at home would cost over half of it. A conversation that has moved needs it in every
// turn, so that it does not move back and forth.
func (c *comparison) margin(r *Region) float64 {
	switch margin := worthwhile * c.home.Service.Seconds(); {
	case r == cmp.Or(c.resident, c.home):
		return 0
	case c.resident != nil:
		return c.turns * margin
	case r.HasSlot && c.wait(r) < c.wait(c.home), c.copyCost > margin/2 && r.Keeps && !c.home.Keeps:
		return 0
	default:
		return margin
	}
}

// wait returns the time until a pod begins to read the prompt. A target's backlog includes the reading of a usual prompt, so it
// counts only up to the home region's.
func (c *comparison) wait(r *Region) float64 {
	if c.home.Backlog < minBacklog {
		return r.Wait.Seconds()
	}
	return (r.Wait + min(r.Backlog, c.home.Backlog)).Seconds()
}

// reading returns what reading the uncached part of the prompt counts.
func (c *comparison) reading(r *Region) float64 {
	atHome, there := c.timeToRead(c.home), c.timeToRead(r)
	switch {
	case c.copyCost > 0 && r.Keeps && !c.home.Keeps:
		return max(there, atHome-c.copyCost)
	case c.copyCost > 0: // a cached text does not attract the request by itself: outside a keeper, it is soon evicted
		return max(atHome, there)
	case r.HasCacheRoom: // the home region's cache is full, and will evict its copy anyway
		return min(atHome, there)
	case c.turns > 1:
		return there + (rereadWeight-1)*max(0, there-c.timeToRead(cmp.Or(c.resident, c.home)))
	case c.batch(r) >= 1: // do not follow a cached document: once read at home, it serves all later questions
		return max(atHome, there)
	default: // later questions about the document share the cost of reading it there
		return min(there, atHome+(there-atHome)/(1+c.req.SharedUses))
	}
}

func (c *comparison) timeToRead(r *Region) float64 {
	if c.req.BytesPerSecond == 0 {
		return 0
	}
	return float64(max(0, c.req.PromptBytes-r.Cached)) / c.req.BytesPerSecond
}

// service returns the home region's service time at the speed of a region's pods. Faster pods count only until spilled-in requests
// have made them as slow. Their batch shows that at once, and their service time later. An idle home region keeps the request,
// because only serving it shows whether that region is still slow.
func (c *comparison) service(r *Region) float64 {
	home, service := c.home, c.home.Service.Seconds()
	if home.Speed.Slowdown(r.Speed) > 1 && r.IsHelper && home.Requests > 0 {
		there := service / home.Speed.MeanSlowdown(r.Speed) * max(1, c.crowded(r, home.Crowding))
		return min(service, max(there, r.Service.Seconds()))
	}
	return service * r.Speed.Slowdown(home.Speed)
}

// generation returns the time to generate this turn in a region, whose [comparison.service] is given. Slower pods are often less
// busy, which hides their speed. A smaller batch therefore gains only what it would if they were as slow as they seem. That
// suspicion never makes a region slower than home, because its requests may merely be different.
func (c *comparison) generation(r *Region, service float64) float64 {
	atHome, batch := c.home.Service.Seconds(), c.batch(r)
	if service < atHome { // it already includes a larger batch
		return service * min(1, batch)
	}
	return max(service*batch, atHome*min(1, batch*r.Speed.MeanSlowdown(c.home.Speed)))
}

// batch returns how long a request takes in a helper's batches, as a multiple of its time at home. A batch is the requests that a
// pod runs together. It is full in both regions if the request would wait in both.
func (c *comparison) batch(r *Region) float64 {
	home := c.home
	if !r.IsHelper || home.Wait > 0 && !r.HasSlot {
		return 1
	}
	return c.crowded(r, max(home.Crowding, float64(c.req.PromptBytes)/halvingBytes))
}

// crowded returns the ratio of a request's time in a region's batches to that at home, if each request adds that fraction.
func (c *comparison) crowded(r *Region, each float64) float64 {
	if c.home.Pods == 0 { // its last requests are on pods that drain
		return 1
	}
	return (1 + each*(r.Requests/r.Pods)) / (1 + each*(c.home.Requests/c.home.Pods))
}
