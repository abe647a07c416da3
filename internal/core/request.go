package core

import (
	"net/netip"
	"time"
)

// Request describes what a client has asked for. The gateway fills it in, and it does not change while the request is
// placed and retried. What does change is in [Query].
type Request struct {
	// What is asked for.

	Model ModelName
	// Adapter is the LoRA adapter that the client requested, if any. Model is then its base model.
	Adapter ModelName
	// Version is the Triton model version that the request names, or 0. Pods that lack it are skipped.
	Version int64
	// IsListed reports that some region has the model, so that the client has not made its name up.
	IsListed bool
	// OutOfReach means that only regions which may not serve the request have its model, which then counts as unknown.
	OutOfReach bool
	// Frontend is the protocol port that the request needs. Pods without it are skipped.
	Frontend Frontend
	// Engine, if set, names the kind of server whose own API the request uses. Other pods count as lacking the port.
	Engine string
	// URI is the path and query as the client sent them, for hashing.
	URI string
	// State identifies the pod-local state that the request uses or creates.
	State State
	// NoText marks a request that is known to continue no text, such as one for embeddings, audio or an image.
	NoText bool
	// Streams is true if the response is an event stream.
	Streams bool
	// NoSlot marks a request that takes no slot, such as a metadata lookup.
	NoSlot bool
	// Replayable marks a stateless request, which may be retried on another pod
	// if the connection is lost before the first response byte.
	Replayable bool

	// Its size and prompt.

	// PromptBytes is the size of all text that the model reads, or 0 if unknown.
	PromptBytes int
	// MaxTokens is the client's limit on the output, or 0 if there is none or it is unknown.
	MaxTokens int64
	// ExtraChoices is the number of responses that the pod generates for the request, beyond the first.
	ExtraChoices int
	// HasMedia marks a request that holds or asks for an image, a sound, a video or a file, whose cost no size shows.
	HasMedia bool
	// Memory is the bytes that the gateway holds for the request while it waits, beyond what every request needs.
	Memory int64
	// Prefix holds the hashes of the prompt's blocks (see package prefix). It is nil unless the model
	// uses cache-aware balancing.
	Prefix []uint64
	// Blocks holds the same hashes for any model. They tell a cache miss from a slow pod. Blocks is nil unless the
	// request has a single prompt from which to generate text.
	Blocks []uint64

	// Who asks.

	// Client is the original client's address, resolved through trusted proxies.
	Client netip.Addr
	// From is the region that spilled the request over, or empty if it came from
	// a client. A spilled-in request is never sent on again, and queues only if that region cannot serve it.
	From RegionID
	// Key is the ID of the request's API key, or empty without authentication.
	// The secret itself is never sent to pods or other regions.
	Key string
	// Team is that key's team, if any.
	Team string
	// User is the name that the client gives its own user, if the key may name users.
	User string
	// CacheSalt, if set, keeps the tenant's cached prompts apart in the engines that read it. It is set only if there are other
	// tenants. HasCacheSalt reports that the body already has a salt of that tenant.
	CacheSalt    string
	HasCacheSalt bool
	// Controls lists the names of engine controls, in lower case, that the client may send as headers.
	Controls []string

	// When and where it must be served.

	// Class is the request's priority in the queue.
	Class Class
	// UsesReserve lets a request of low priority start in the slots that are kept free for others.
	UsesReserve bool
	// MaxWait is how long the request may wait for a slot; 0 is the gateway's default.
	MaxWait time.Duration
	// Until is the client's deadline, or zero for none. The remaining time is passed on to the pod.
	Until time.Time
	// AllowedRegions, if not empty, lists the only regions that may serve the request.
	AllowedRegions []RegionID
	// Residency further restricts the regions that may serve the request.
	Residency Residency
}

// SpilledIn describes a spilled-in request, as asserted by the region that
// forwarded it.
type SpilledIn struct {
	From        RegionID
	Model       ModelName
	Key         string // ID of the client's API key; empty if none
	Team        string // that key's team, if any
	User        string // see Request.User
	Class       Class
	Fingerprint Fingerprint // model fingerprint that the pod must have; see [Query.Fingerprint]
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
