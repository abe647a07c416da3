package baseline

import (
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Direct is a proxy in front of one region's pods that passes each call on at once. It has no queue, health checks or
// retries. It stands in the place of an [engine.Site].
type Direct interface {
	// SetPods replaces the pods that get new calls.
	SetPods([]*gpu.Distant)
	// Send passes a call to a pod, and returns a function that disconnects its client.
	Send(engine.Call, engine.Listener) (hangUp func())
}

// newSequence returns the work of a call. It calls output for the tokens of a stream, and done at the end, before the listener.
func newSequence(c engine.Call, to engine.Listener, output, done func()) *gpu.Sequence {
	s := &gpu.Sequence{Model: c.Request.Model, Prompt: c.Prompt, Answer: c.Answer, Begins: c.Prefixes, Talk: c.Conversation, First: func() {}}
	s.Done = func() {
		done()
		to.Done(s.Cached)
	}
	if c.Request.Streams {
		s.Output = func() {
			output()
			to.Output()
		}
	}
	return s
}
