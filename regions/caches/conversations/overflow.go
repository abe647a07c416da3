package conversations

// Overflow is the operator's choice of what a model's gateways do when the model's conversations outgrow the caches.
type Overflow uint8

// The values of the setting cache_overflow.
const (
	Spill  Overflow = iota // move long conversations to a region with room
	Wait                   // move them if possible, and hold long turns while no region has room
	Ignore                 // do not track conversations at all
)
