package conversations

// Overflow is what a model's gateways do when its conversations outgrow the caches.
type Overflow uint8

// The values of the setting cache_overflow.
const (
	Spill  Overflow = iota // move long conversations to a region with room
	Wait                   // also hold some back while no region has room
	Ignore                 // count no conversations
)
