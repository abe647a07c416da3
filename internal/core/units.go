package core

import (
	"math"
	"time"
)

// Micros is a duration in microseconds, the unit of time in routing decisions.
type Micros int64

// MicrosOf converts d, truncating it to whole microseconds.
func MicrosOf(d time.Duration) Micros { return Micros(d / time.Microsecond) }

// Duration converts m to a time.Duration, saturating on overflow.
func (m Micros) Duration() time.Duration {
	if m > math.MaxInt64/1000 {
		return math.MaxInt64
	}
	return time.Duration(m) * time.Microsecond
}

// MilliSlots is load or capacity in thousandths of a slot. A slot is a pod's capacity for one
// running sequence. Demand is measured as the mean number of occupied slots (slot-seconds per
// second).
type MilliSlots int64

// Slots converts a number of whole slots to MilliSlots.
func Slots(n int) MilliSlots { return MilliSlots(n) * 1000 }

// Permille is a fraction in thousandths.
type Permille int32

// Whole is 100%.
const Whole Permille = 1000
