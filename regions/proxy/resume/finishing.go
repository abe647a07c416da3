package resume

// lastTokens is the number of tokens before its limit within which a response counts as finishing. It allows for
// events that carry several tokens.
const lastTokens = 16

// Finishing reports whether the response is about to end. Interrupting it would save nothing, and could lose its
// finish reason or usage, which a continuation cannot supply.
func (s *Session) Finishing() bool {
	return s.done || s.finish != "" || s.limit > 0 && s.tokens+lastTokens >= s.limit
}
