package core

import "time"

// Query is the state of the search for a request's destination. The gateway creates it, and each failed attempt narrows
// it. A rule that changes it for one call, such as a claim on a pod, changes a copy.
type Query struct {
	// Request is the client's request. The search never changes it.
	Request

	// Where the request may go.

	// Pods restricts the request to these pods of the region. Nil allows all.
	Pods []PodID
	// Tried are pods that already failed this request; they are not chosen again.
	Tried []PodID
	// ExcludedRegions lists regions excluded from spillover.
	ExcludedRegions []RegionID
	// Fingerprint is the model fingerprint that the chosen pod must have. It is set when resuming a
	// response that another pod began. The zero value accepts any fingerprint.
	Fingerprint Fingerprint
	// Affinity is the session affinity key: a header value, cookie, API key ID or prompt prefix, depending on the route.
	// Empty means no preference. A resumed stream gets a random key, which keeps its attempts on one pod.
	Affinity string
	// LastResort, if not nil, may take the request when neither a pod nor another region can.
	LastResort LastResort

	// What the search has found out.

	// BodyBytes is the size of the body that another region would have to be sent, or 0 if it is unknown.
	BodyBytes int
	// Overflowed means that a pod has failed the request because its running requests had outgrown the context that they share.
	// The retry then needs room for its largest possible size.
	Overflowed bool
	// Announced is the ID under which the pool counts the request's need for cache room while it looks for a destination, or 0.
	Announced uint64
	// Overtakes means that other requests are queued ahead of this one, so it may only take a slot that is free.
	Overtakes bool
	// Queued is the length of the model's queue in the gateway. A long queue makes a slow pod worth using.
	Queued int

	// Exceptions that apply to one claim on a pod.

	// MayExceedLimit lets the request exceed a full pod's limit by one, to take over a slot from another gateway. When that
	// gateway's next request on the pod ends, it finds the pod still full, so the slot changes hands without standing idle.
	MayExceedLimit bool
	// HeldSince, if set, lets the pool tell the request to wait for a full pod that has its prompt cached. It is the time when
	// that wait began, or the current time if the request has not waited yet.
	HeldSince time.Time
}

// LastResort is a destination outside the fleet, such as a hosted provider. The proxy claims it and then refuses the request, and
// the proxy's caller sends the request there. The methods must be quick, and may be called from any goroutine, but not
// concurrently.
type LastResort interface {
	// Ready reports whether Claim would succeed.
	Ready(now time.Time) bool
	// Claim reserves room for the request, and reports whether there was any.
	Claim(now time.Time) bool
}
