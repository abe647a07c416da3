package meter

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxAttempts bounds the attempts that an account keeps. A full pod may be asked again many times.
const maxAttempts = 12

// Attempt is one try of a request on a pod, in another region or at a hosted provider.
type Attempt struct {
	To string // the pod's ID, or the region's if Spilled is set, or the provider's if Hosted is
	// Start counts from the request's arrival. FirstOutput, which is 0 if there was none, and Took count from Start.
	Start, FirstOutput, Took time.Duration
	Status                   int16 // 0 if no response began
	End                      core.End
	Spilled, Hosted          bool
	Moved                    bool   // the stream left a pod that was about to stop
	AfterGap                 bool   // the attempts before this one were dropped
	Judged                   bool   // it has been counted for or against its pod
	Error                    string // the start of the engine's error
	Why                      string // the reason for spilling over
}

// AddAttempt records an attempt that has ended. Beyond maxAttempts, it replaces the last one.
func (a *Account) AddAttempt(try Attempt) {
	switch len(a.Attempts) {
	case 0:
		a.Attempts = a.firstAttempt[:0] // most requests need no allocation
	case maxAttempts:
		a.Attempts, try.AfterGap = a.Attempts[:maxAttempts-1], true
	}
	a.Attempts = append(a.Attempts, try)
}
