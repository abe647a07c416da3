package verdict

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// OutlierPolicy holds the thresholds of passive health checking: slow start for new pods, ejection for errors,
// and readmission. Its decisions rest on few requests, so active probes take precedence. Their results arrive as
// [EventDown] and [EventUp].
type OutlierPolicy struct {
	// SlowStart is how long an idle warming pod takes to reach full capacity.
	// Zero disables slow start.
	SlowStart time.Duration
	// FirstShare is the fraction of slots usable when slow start begins. At least one slot is
	// always usable.
	FirstShare core.Permille
	// Errors is the number of consecutive failures that ejects a pod. Zero
	// disables ejection for errors.
	Errors int
	// Hold is the duration of the first ejection. It doubles with each further ejection, up to
	// HoldMax. One doubling is undone for each period of length Forget that the pod spends back in
	// service.
	Hold, HoldMax, Forget time.Duration
}

// DefaultOutlierPolicy ejects a pod after five consecutive errors. With a 10% error
// rate, only one request in 100,000 starts such a run. A pod that fails
// everything is ejected after five requests, each of which was retried
// elsewhere.
//
// The first ejection lasts 5 s, about one worker restart. The pod then gets one trial request. If
// that fails, the duration doubles, up to five minutes. With trials that far apart, a
// bad pod affects only one request in thousands. Each healthy minute undoes one doubling, so a pod
// that fails once an hour is not ejected for longer each time.
func DefaultOutlierPolicy() OutlierPolicy {
	return OutlierPolicy{
		SlowStart: 10 * time.Second, FirstShare: 100,
		Errors: 5,
		Hold:   5 * time.Second, HoldMax: 5 * time.Minute, Forget: time.Minute,
	}
}

// hold returns the duration of the nth ejection.
func (p OutlierPolicy) hold(n int) time.Duration {
	hold := p.Hold
	for range n - 1 {
		if hold *= 2; hold >= p.HoldMax {
			return p.HoldMax
		}
	}
	return hold
}

// MayEject reports whether one more pod may be ejected. taking is the number of
// pods that pass their probes, including those already ejected. At most half
// may be ejected, so the last pod never is.
func MayEject(taking, ejected int) bool { return 2*(ejected+1) <= taking }

// TooManyEjected reports whether more than half of the pods are ejected, which can happen after other
// pods go down.
func TooManyEjected(taking, ejected int) bool { return 2*ejected > taking }
