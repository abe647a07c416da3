package probetimeout

import (
	"cmp"
	"time"
)

const (
	// distanceWindow is the least time for which a fast response shows that a server is near.
	distanceWindow = time.Minute
	// maxDistance bounds the result. A new TLS 1.2 connection and one request take four round trips, here of 500 ms.
	maxDistance = 2 * time.Second
)

// Distance estimates how long a request to a server takes on a new connection if the server does no work. It is the
// shortest time among recent responses, so a busy server does not seem far away. The time to connect would not do,
// because a tunnel or a CDN accepts connections nearby. The zero value is a server at no distance.
type Distance struct {
	began         time.Time // of the current window
	current, last time.Duration
}

// Add returns the estimate after a response that took the given time.
func (d Distance) Add(now time.Time, took time.Duration) Distance {
	took = min(max(took, time.Nanosecond), maxDistance)
	if now.Sub(d.began) >= distanceWindow {
		return Distance{began: now, current: took, last: cmp.Or(d.current, took)}
	}
	d.current = min(d.current, took)
	return d
}

// Stretch returns timeout, or twice the time that the given number of requests need for the distance if that is longer.
func (d Distance) Stretch(timeout time.Duration, requests int) time.Duration {
	return max(timeout, 2*time.Duration(requests)*min(d.current, d.last))
}
