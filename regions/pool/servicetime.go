package pool

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
)

const (
	// steadyHalfLife spans about a thousand requests of a small region.
	steadyHalfLife = 3 * time.Minute

	// chanceDeviations times the mean deviation, over the root of the sample count, is how far chance moves a mean. The
	// lengths of responses have a long tail, for which this is about three standard errors.
	chanceDeviations = 6

	// Directors ignore a difference of about one in harmlessPart. A recent mean that is as exact is published as it
	// is, because shedding needs it in a surge.
	harmlessPart = 3

	// A change by less than one in ignoredPart is not published if it may be chance.
	ignoredPart = 5
)

// steadyService is the service time that a region publishes. Directors compare the regions' speeds by it. In a small
// region the recent mean varies by half with the lengths of a few responses, which would move clients back and forth.
type steadyService struct {
	mean, deviation balance.Mean[regions.Micros]
	value           regions.Micros
}

// add records a sample that the recent mean already includes. The value is the long-term mean, or the nearest to it
// that chance can explain, so it follows a real change promptly.
func (s *steadyService) add(now time.Time, sample, recent regions.Micros, recentSamples int) {
	s.mean.Add(now, sample, steadyHalfLife)
	usual := s.mean.Value()
	s.deviation.Add(now, max(sample-usual, usual-sample), steadyHalfLife)
	chance := regions.Micros(chanceDeviations * float64(s.deviation.Value()) / math.Sqrt(float64(max(1, recentSamples))))
	if chance < recent/harmlessPart {
		s.value = recent
		return
	}
	next := min(max(usual, recent-chance), recent+chance)
	if max(next-s.value, s.value-next) > min(chance, next/ignoredPart) {
		s.value = next
	}
}
