package wire

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// encodeSpeed returns a speed as its two times, followed by each pace and its chance. It returns nil if the speed is unknown.
func encodeSpeed(s *regions.Speed) []uint64 {
	if !s.IsKnown() {
		return nil
	}
	out := append(make([]uint64, 0, 2+2*len(s.Paces)), uint64(s.Took), uint64(max(0, s.Usual)))
	for _, p := range s.Paces {
		out = append(out, uint64(p.Time), uint64(p.Chance))
	}
	return out
}

// decodeSpeed reverses encodeSpeed, and ignores surplus values. An invalid speed is unknown, since a status is useful without it.
func decodeSpeed(values []uint64) (s regions.Speed) {
	if len(values) < 2+2*len(s.Paces) || values[0] == 0 || max(values[0], values[1]) > uint64(maxTime) {
		return regions.Speed{}
	}
	s.Took, s.Usual = regions.Micros(values[0]), regions.Micros(values[1])
	for i := range s.Paces {
		pace, chance := values[2+2*i], values[3+2*i]
		if pace == 0 || pace > uint64(time.Hour) || chance > math.MaxInt32 {
			return regions.Speed{}
		}
		s.Paces[i] = regions.Pace{Time: time.Duration(pace), Chance: regions.Permille(chance)}
	}
	return s
}
