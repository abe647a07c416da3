package core

import (
	"net/netip"
	"time"
)

// Request holds the attributes of a client request that are needed to choose a
// pod.
type Request struct {
	Model  ModelName
	Client netip.Addr // original client, resolved through trusted proxies
	URI    string     // path and query as the client sent them, for hashing
	// IsListed reports that some region has the model, so that the client has not made its name up.
	IsListed bool
	// Affinity is the session affinity key: a header value, cookie, API key ID
	// or prompt prefix, depending on the route. Empty means no preference.
	Affinity string
	// PromptBytes is the size of all text that the model reads, or 0 if unknown.
	PromptBytes int
	// BodyBytes is the size of the body, which another region would have to be sent, or 0 if it is unknown.
	BodyBytes int
	// MaxTokens is the client's limit on the output, or 0 if there is none or it is unknown.
	MaxTokens int64
	// Prefix holds the hashes of the prompt's blocks (see package prefix). It is nil unless the model
	// uses cache-aware balancing.
	Prefix []uint64
	// Blocks holds the same hashes for any model. They tell a cache miss from a slow pod. Blocks is nil unless the
	// request has a single prompt from which to generate text.
	Blocks []uint64
	// Frontend is the protocol port that the request needs. Pods without it are
	// skipped.
	Frontend Frontend
	// Engine, if set, names the kind of server whose own API the request uses. Other pods count as lacking the port.
	Engine string
	// Aside marks a request that takes no slot, such as a metadata lookup.
	Aside bool
	// NoText marks a request that is known to continue no text, such as one for embeddings, audio or an image.
	NoText bool
	// Class is the request's priority in the queue.
	Class Class
	// Awaits is what the request enters the queue for.
	Awaits Resource
	// UsesReserve lets a request of low priority start in the slots that are kept free for others.
	UsesReserve bool
	// Overtakes means that other requests are queued ahead of this one, so it may only take a slot
	// that is free.
	Overtakes bool
	// Overflowed means that a pod has failed the request because its running requests had outgrown their shared context.
	Overflowed bool
	// Queued is the length of the model's queue in the gateway. A long queue makes a slow pod worth using.
	Queued int
	// MayLeave means that another region could serve the request, so it is tried on arrival even behind a queue.
	MayLeave bool
	// Owed lets the request exceed a full pod's limit by one. The other gateway whose request next ends on that pod then
	// finds no room, so the place passes to this gateway without standing idle.
	Owed bool
	// HeldSince, if set, lets the pool tell the request to wait for a full pod that has its prompt cached. It is when that
	// wait began, or else the present.
	HeldSince time.Time
	// Announced identifies the request among those whose context the pool counts while they look for a destination, or is 0.
	Announced uint64
	// MaxWait is how long the request may wait for a slot; 0 is the gateway's default.
	MaxWait time.Duration
	// Patience, if not nil, lets the request wait beyond that while its pods are working.
	Patience Patience
	// Memory is the bytes that the gateway holds for the request while it waits, beyond what every request needs.
	Memory int64
	// Quota, if not nil, must be reserved before the request may leave the queue.
	Quota Quota
	// Until is the client's deadline, or zero for none. The remaining time is
	// passed on to the pod.
	Until time.Time
	// Timeout is how long the client says that it waits for output, or 0. Unlike Until, it is not enforced.
	Timeout time.Duration
	// Replayable marks a stateless request, which may be retried on another pod
	// if the connection is lost before the first response byte.
	Replayable bool
	// Streams is true if the response is an event stream.
	Streams bool
	// OutOfReach means that only regions which may not serve the request have its model, which then counts as unknown.
	OutOfReach bool
	// From is the region that spilled the request over, or empty if it came from
	// a client. A spilled-in request is never forwarded again, and queues only if that region cannot serve it.
	From RegionID
	// Key is the ID of the request's API key, or empty without authentication.
	// The secret itself is never sent to pods or other regions.
	Key string
	// User is the name that the client gives its own user, if the key may name users.
	User string
	// Team is that key's team, if any.
	Team string
	// CacheSalt, if set, keeps the tenant's cached prompts apart in the engines that read it. It is set only if there are other
	// tenants. HasCacheSalt reports that the body already has a salt of that tenant.
	CacheSalt    string
	HasCacheSalt bool
	// Controls lists the names of engine controls, in lower case, that the client may send as headers.
	Controls []string
	// Same is the model fingerprint that the chosen pod must have. It is set when resuming a
	// response that another pod began. The zero value accepts any fingerprint.
	Same Fingerprint
	// Not lists regions excluded from spillover. Only, if not empty, lists the
	// only regions that may serve the request.
	Not, Only []RegionID
	// Residency further restricts the regions that may serve the request.
	Residency Residency
	// Adapter is the LoRA adapter that the client requested, if any. Model is then its base model.
	Adapter ModelName
	// Version is the Triton model version that the request names, or 0. Pods that lack it are skipped.
	Version int64
	// State identifies the pod-local state that the request uses or creates.
	State State
	// Pods restricts the request to these pods of the region. Nil allows all.
	Pods []PodID
	// Tried are pods that already failed this request; they are not chosen again.
	Tried []PodID
	// LastResort, if not nil, may take the request when neither a pod nor another region can.
	LastResort LastResort
}

// Patience postpones the end of a request's wait for a slot.
type Patience interface {
	// Extend returns the current deadline, and whether it is still receding. It must be quick, and may be called from
	// any goroutine, but not concurrently.
	Extend(now time.Time) (due time.Time, recedes bool)
}

// LastResort is a destination outside the fleet. The proxy claims it and then refuses the request, which leaves the
// sending to its caller. The methods must be quick, and may be called from any goroutine, but not concurrently.
type LastResort interface {
	// Ready reports whether Claim would succeed.
	Ready(now time.Time) bool
	// Claim reserves room for the request, and reports whether there was any.
	Claim(now time.Time) bool
}

// Guest describes a spilled-in request, as asserted by the region that
// forwarded it.
type Guest struct {
	From  RegionID
	Model ModelName
	Key   string // ID of the client's API key; empty if none
	Team  string // that key's team, if any
	User  string // see Request.User
	Class Class
	Same  Fingerprint // model fingerprint that the pod must have; see Request.Same
	// Residency is the restriction under which the source chose this region.
	Residency Residency
}

// Class is a request's queue priority. The higher class gets the next free
// slot.
type Class int8

// Priority classes. The zero value is ClassNormal.
const (
	ClassLow    Class = -1
	ClassNormal Class = 0
	ClassHigh   Class = 1
)

// String is the class's name in logs, metrics and header fields.
func (c Class) String() string {
	switch {
	case c < ClassNormal:
		return "low"
	case c > ClassNormal:
		return "high"
	default:
		return "normal"
	}
}

// ParseClass returns the class with the given name.
func ParseClass(name string) (Class, bool) {
	for _, c := range [...]Class{ClassLow, ClassNormal, ClassHigh} {
		if c.String() == name {
			return c, true
		}
	}
	return ClassNormal, false
}

// End is the way a request on a pod ended.
type End uint8

// Request results. Only failures caused by the pod affect its health; invalid
// requests and client disconnects never do.
const (
	EndServed     End = iota + 1 // the response was complete
	EndClientGone                // the client disconnected or sent an invalid request
	EndPodLost                   // the connection to the pod failed or was lost
	EndPodError                  // the pod reported an internal error
	EndTimeout                   // the pod did not respond in time
	EndNotStarted                // released before anything was sent
	EndFailed                    // the pod returned an error that the request may have caused
	EndOverdue                   // the request's overall deadline passed
)

// String returns the name used in logs and metrics.
func (e End) String() string {
	names := [...]string{"unknown", "served", "client-gone", "pod-lost", "pod-error", "timeout", "not-started", "failed", "overdue"}
	if int(e) < len(names) {
		return names[e]
	}
	return names[0]
}

// Resumable reports whether a response that ended this way may be continued on
// another pod: the pod may be at fault, and has stopped generating.
func (e End) Resumable() bool { return e == EndPodLost || e == EndPodError || e == EndFailed }

// Outcome describes a finished request on a pod. It is reported exactly once
// per lease.
type Outcome struct {
	End      End
	TTFT     time.Duration // time from pod assignment to the first byte; 0 if none came
	Took     time.Duration // time from pod assignment to the end
	SawBytes bool          // the pod sent at least one response byte
	Prompt   int           // request bytes read before the response; 0 if unknown
	Answer   int           // response bytes received
	// Parts is true for a streamed response, whose first byte marks the first
	// token. A non-streamed response starts only when generation is complete.
	Parts bool
	// PromptTokens is the size of the prompt, and CachedTokens the part of it that the engine found in
	// its prefix cache. Each is 0 unless the engine reported it.
	PromptTokens, CachedTokens int
	// NoneCached reports that the engine gave its cached tokens as 0, and did not just omit them.
	NoneCached bool
	// OutputTokens is the size of the response, or 0 if its tokens were not counted.
	OutputTokens int
	// Resumed means that the response came from several attempts, so the sizes do not show this pod's work.
	Resumed bool
}
