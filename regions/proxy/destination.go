package proxy

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// destination is the part of an attempt that depends on its receiver. Each implementation embeds its attempt:
//
//   - podAttempt, in to_pod.go: a pod of this region, which may be another router's frontend.
//   - peerAttempt, in to_peer.go: the gateway of a region to which the request spills over.
//   - regionAttempt, in to_region.go: a region, as seen from a client's own proxy.
//   - providerAttempt, in to_provider.go: a hosted provider.
//
// The methods are the phases of an attempt, in order. An attempt that fails skips to finish.
type destination interface {
	// prepare sets the request's headers, and decides what its body will ask for.
	prepare(out *http.Request)
	// send sends the request, and waits for the response's headers.
	send(target link.Target, out *http.Request) (*http.Response, error)
	// check returns an error if the headers show that the response must not be relayed.
	check(res *http.Response) error
	// began notes the first output of a successful response.
	began()
	// causeOf classifies a response for the retry policy. The body stays readable.
	causeOf(res *http.Response) retry.Cause
	// editResponse changes the headers of a response that goes to the client.
	editResponse(res *http.Response)
	// finish records the attempt's outcome, and releases its place.
	finish(now time.Time, outcome core.Outcome)

	evidence
}

// evidence answers the questions about a destination on which retries, copies and resumptions depend.
type evidence interface {
	// condition describes the destination while the attempt runs. It is safe for any goroutine.
	condition(now time.Time) evict.Destination
	// engineName names the serving engine, unless a region has made no offer. It is safe for any goroutine.
	engineName() (name string, known bool)
	// findFate checks the destination's health after a failure.
	findFate() retry.Fate
	// reportedKills returns how many pods a region says have died with the request.
	reportedKills() int

	// The remaining methods concern only pods; see podhealth.go.
	observe(observed core.ObservationKind, took time.Duration)
	podIsDead() bool
	podIsPaused() bool
	mayBeRejected() bool
	leftUnfinished() bool
}

// newAttempt returns an attempt at a claimed place. Only this function chooses the type of destination.
func newAttempt(x *exchange, at place.Place, body answer.Payload) *attempt {
	switch transport := x.provider(); {
	case at.Pod != nil:
		return newPodAttempt(x, at, body)
	case x.fleet == nil:
		return newPeerAttempt(x, at, body)
	case transport == nil:
		return newRegionAttempt(x, at, body)
	default:
		return newProviderAttempt(x, at, body, transport)
	}
}
