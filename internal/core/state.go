package core

// State identifies something that one pod keeps between requests. The zero value
// marks a stateless request.
type State struct {
	Kind StateKind
	// ID names the state. It is empty for a request that only creates a response,
	// whose ID the pod chooses.
	ID string
	// Creates reports that the request leaves new state on its pod.
	Creates bool
}

// StateKind is a namespace of state IDs.
type StateKind uint8

// The kinds of state.
const (
	StateSequence StateKind = iota + 1 // a sequence of Triton's sequence batcher
	StateResponse                      // a stored response of OpenAI's Responses API
	StateRequest                       // a running request, which another request with the same ID can stop
)
