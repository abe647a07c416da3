package wire

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// encodeSpeed returns a speed as its typical and usual times, its chance and its paces. It returns nil if the speed is unknown.
func encodeSpeed(s *regions.Speed) []uint64 {
	if !s.IsKnown() {
		return nil
	}
	out := append(make([]uint64, 0, 3+len(s.Paces)), uint64(s.Took), uint64(max(0, s.Usual)), uint64(max(0, s.Chance)))
	for _, pace := range s.Paces {
		out = append(out, uint64(pace))
	}
	return out
}

// decodeSpeed reverses encodeSpeed, and ignores surplus values. An invalid speed is unknown, since a status is useful without it.
func decodeSpeed(values []uint64) (s regions.Speed) {
	if len(values) < 3+len(s.Paces) || values[0] == 0 || max(values[0], values[1]) > uint64(maxTime) || values[2] > math.MaxInt32 {
		return regions.Speed{}
	}
	s.Took, s.Usual, s.Chance = regions.Micros(values[0]), regions.Micros(values[1]), regions.Permille(values[2])
	for i := range s.Paces {
		pace := values[3+i]
		if pace == 0 || pace > uint64(time.Hour) {
			return regions.Speed{}
		}
		s.Paces[i] = time.Duration(pace)
	}
	return s
}
