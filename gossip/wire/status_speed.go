package wire

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// encodeSpeed returns a speed as its typical and usual times, its chance and its paces. It returns nil if the speed is unknown.
func encodeSpeed(s *core.Speed) []uint64 {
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
func decodeSpeed(values []uint64) (s core.Speed) {
	if len(values) < 3+len(s.Paces) || values[0] == 0 || max(values[0], values[1]) > uint64(maxTime) || values[2] > math.MaxInt32 {
		return core.Speed{}
	}
	s.Took, s.Usual, s.Chance = core.Micros(values[0]), core.Micros(values[1]), core.Permille(values[2])
	for i := range s.Paces {
		pace := values[3+i]
		if pace == 0 || pace > uint64(time.Hour) {
			return core.Speed{}
		}
		s.Paces[i] = time.Duration(pace)
	}
	return s
}
