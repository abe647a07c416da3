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
	// Overflowed means that a pod has failed the request because its running requests had outgrown their shared context.
	Overflowed bool
	// Announced identifies the request among those whose context the pool counts while they look for a destination, or is 0.
	Announced uint64
	// Overtakes means that other requests are queued ahead of this one, so it may only take a slot that is free.
	Overtakes bool
	// Queued is the length of the model's queue in the gateway. A long queue makes a slow pod worth using.
	Queued int

	// The terms of one claim on a pod.

	// MayExceedLimit lets the request exceed a full pod's limit by one. The other gateway whose request next ends on that pod then
	// finds no room, so the slot passes to this gateway without standing idle.
	MayExceedLimit bool
	// HeldSince, if set, lets the pool tell the request to wait for a full pod that has its prompt cached. It is when that
	// wait began, or else the present.
	HeldSince time.Time
}

// LastResort is a destination outside the fleet. The proxy claims it and then refuses the request, which leaves the
// sending to its caller. The methods must be quick, and may be called from any goroutine, but not concurrently.
type LastResort interface {
	// Ready reports whether Claim would succeed.
	Ready(now time.Time) bool
	// Claim reserves room for the request, and reports whether there was any.
	Claim(now time.Time) bool
}
