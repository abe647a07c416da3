package core

import "time"

// Resource is something that a request can wait for.
type Resource uint8

// The resources. A request needs them in the opposite order.
const (
	ForSlot  Resource = iota // a pod's capacity to run one request, or another region
	ForCache                 // room in a pod's prefix cache
	ForLimit                 // room under the limits of its user, key and team; see [Quota]

	// Resources is the number of resources.
	Resources = iota
)

// String returns the name used in metrics.
func (r Resource) String() string { return [...]string{"slot", "cache", "limit"}[r] }

// Quota is a request's claim on the tokens and money that its user, key and team may spend. The request holds a reservation
// while it runs, but not while it waits. The methods must be quick, and may be called from any goroutine, but not concurrently.
type Quota interface {
	// Reserve reserves the most that the request can use, unless it has a reservation already.
	Reserve(now time.Time) Reservation
	// Release gives up the reservation, if there is one.
	Release(now time.Time)
	// MaxWait returns the queue timeout that the client has set, or 0.
	MaxWait() time.Duration
	// Refuse records that the request ends because of the last result of Reserve, and describes that for the client.
	Refuse() (reason, text string, retryAfter time.Duration)
}

// Reservation is the result of [Quota.Reserve].
type Reservation uint8

// The results.
const (
	Reserved    Reservation = iota // the request may start
	LimitBusy                      // running requests may use up a limit, so the request should wait
	LimitUsedUp                    // the request must be refused
)
