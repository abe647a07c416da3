package soonest

import (
	"math"
	"time"
)

// MaxPortableBytes is the size of the largest body that is portable. It holds a context of a million tokens.
const MaxPortableBytes = 4 << 20

const (
	// A model stops being portable when over stuckAbove of its requests are not, and is portable again below stuckBelow. At
	// stuckAbove, those requests alone fill a region whose demand is three times its capacity.
	stuckAbove, stuckBelow = 0.33, 0.2

	// A model also stops being portable when its service time falls below fastBelow, which is ten long round trips. It is
	// portable again from slowFrom.
	fastBelow, slowFrom = 2 * time.Second, 2500 * time.Millisecond

	// The counts of requests halve in countHalfLife. They include priorRequests that are portable, so that a few others decide nothing.
	countHalfLife = 30 * time.Second
	priorRequests = 8
)

// Portability judges whether a gateway can send most of a model's requests to other regions cheaply. The zero value has seen no
// request, and assumes so.
type Portability struct {
	all, stuck float64
	faded      time.Time
	isStuck    bool
	isFast     bool
}

// Count records a request from one of the region's own clients.
func (p *Portability) Count(isPortable bool) {
	p.all++
	if !isPortable {
		p.stuck++
	}
}

// Judge reports whether the model is portable, given its service time or 0. Call it every few seconds or more often.
func (p *Portability) Judge(now time.Time, service time.Duration) bool {
	if !p.faded.IsZero() {
		kept := math.Exp2(-max(0, now.Sub(p.faded).Seconds()) / countHalfLife.Seconds())
		p.all *= kept
		p.stuck *= kept
	}
	p.faded = now
	stuckShare := p.stuck / (p.all + priorRequests)
	p.isStuck = stuckShare > stuckAbove || p.isStuck && stuckShare >= stuckBelow
	if service > 0 {
		p.isFast = service < fastBelow || p.isFast && service < slowFrom
	}
	return !p.isStuck && !p.isFast
}
