package prefix

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Sent is a leading part of a prompt that a pod or region was sent.
type Sent struct {
	Bytes int
	Age   time.Duration // time since it was last sent, in whole seconds
}

// Match describes what a pod or region was sent of a prompt.
type Match struct {
	// Whole is the longest part that was sent.
	Whole Sent
	// Head is the longest part that other requests have sent since, such as a system prompt. A cache
	// keeps it for longer than the rest.
	Head Sent
	// Continues reports that Whole was a complete prompt, so that this one is a conversation's next turn.
	Continues bool
}

// UpTo returns the part of the match that lies within the prompt's leading bytes.
func (m Match) UpTo(bytes int) Match {
	switch {
	case bytes >= m.Whole.Bytes:
		return m
	case bytes <= m.Head.Bytes:
		return Match{Whole: Sent{bytes, m.Head.Age}}
	default:
		return Match{Whole: Sent{bytes, m.Whole.Age}, Head: m.Head}
	}
}

// Longer returns the match that has more of the prompt. Of equal ones, it prefers one that continues a conversation.
func Longer(a, b Match) Match {
	if b.Whole.Bytes > a.Whole.Bytes || b.Whole.Bytes == a.Whole.Bytes && b.Continues {
		return b
	}
	return a
}

// Within returns the part of a match that may have been sent within maxAge.
func Within(maxAge time.Duration, m Match) Match {
	switch { // an age may be up to a second too high
	case m.Whole.Age-time.Second <= maxAge:
		return m
	case m.Head.Age-time.Second <= maxAge:
		return Match{Whole: m.Head}
	default:
		return Match{}
	}
}

// Forecast holds what was known about a request when it was sent, to compare with the engine's report.
type Forecast struct {
	Match
	PromptBytes int
	By          sender.ID
}

// Outlook describes this region's caches for one request.
type Outlook struct {
	// Longest is the longest match on any pod.
	Longest Match
	// Cached is the most bytes that any pod is expected to have.
	Cached int
	// Evicted is the region's [Retention.Evicted].
	Evicted float64
	// BytesPerSecond is the rate at which a pod reads prompts, or 0 if it is unknown.
	BytesPerSecond float64
	// SharedUses is the number of recent requests that began with the whole of the longest match, as questions on one document do.
	// It is 0 if the match is a conversation's own history.
	SharedUses float64
}
