package pool

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const (
	// steadyHalfLife is the half-life of the long-term mean of the service time. It spans about a thousand requests of a
	// small region.
	steadyHalfLife = 3 * time.Minute

	// chanceDeviations sets how far the recent mean of the service time can move by chance: chanceDeviations times the mean
	// deviation, divided by the square root of the number of samples. The lengths of responses have a long tail, for which
	// this is about three standard errors.
	chanceDeviations = 6

	// Directors ignore differences in service time of about 1/harmlessPart. If chance moves the recent mean by less than
	// that, the recent mean is published unchanged, because load shedding needs a current value in a surge.
	harmlessPart = 3

	// A change of less than 1/ignoredPart of the service time is not published if chance could explain it.
	ignoredPart = 5
)

// steadyService smooths the service time that a region publishes, by which directors compare the regions' speeds. In a
// small region, the lengths of a few responses can change the recent mean by half, which would move clients back and forth.
type steadyService struct {
	mean, deviation balance.Mean[regions.Micros]
	value           regions.Micros
}

// add records sample, one request's service time, and updates s.value. recent is the recent mean, which already includes
// sample, and recentSamples is the number of samples in that mean. The value is the long-term mean, but is kept as near to
// recent as chance can explain, so that it follows a real change promptly.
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
