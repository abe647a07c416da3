package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Call is a request that is sent straight to a gateway.
type Call struct {
	// Request says who asks for which model, and how. The gateway adds what it derives from the prompt.
	Request        core.Query
	Prompt, Answer int // tokens
	// Prefixes and Conversation name the text that other prompts may share; see [gpu.Sequence].
	Prefixes     []gpu.Prefix
	Conversation uint64
	// Timeout is how long the client says that it waits for output, or 0.
	Timeout time.Duration
	// NoText means that the input is not a prompt, so that the gateway sees no prefix in it.
	NoText bool
	// Forwarded means that a region which lacks the model has sent the call, to wait in this region's queue.
	Forwarded bool
}

// Listener receives the response to a [Call]. No function is called before the call has been sent, or after its client has
// hung up.
type Listener struct {
	// Output is called for every few tokens of a stream.
	Output func()
	// Done is called after the last token, with the number of prompt tokens that the pod had cached.
	Done func(cached int)
	// Failed is called instead of Done if the call is refused or interrupted. retryAfter is 0 unless the gateway names a delay.
	Failed func(retryAfter time.Duration)
}

// ownTexts is the first of the names for the text that only one call has.
const ownTexts = 1 << 61

// Send sends a call to the agent with the given index, and returns a function that disconnects its client.
func (s *Site) Send(agent int, c Call, to Listener) (hangUp func()) {
	k := work{
		prompt: c.Prompt, answer: c.Answer, streams: c.Request.Streams, prefixes: c.Prefixes, conversation: c.Conversation, timeout: c.Timeout,
	}
	if s.calls++; !c.NoText {
		k.ownText = ownTexts + s.calls
	}
	if c.Forwarded {
		c.Request.From = "elsewhere"
	}
	client := &siteCaller{w: s.region.w, to: to}
	x := s.region.agents[agent].enter(c.Request, k, client, queueGrant{granted: c.Forwarded})
	return func() {
		client.gone = true
		x.cancel()
	}
}

// siteCaller passes a gateway's response to a [Listener].
type siteCaller struct {
	w          *World
	to         Listener
	gone       bool
	cached     int
	retryAfter time.Duration
}

func (*siteCaller) first() {} // the first token of a stream is also an output

func (c *siteCaller) notify(n requestEvent) {
	if n.output {
		c.to.Output()
	}
	c.cached, c.retryAfter = max(c.cached, n.cached), max(c.retryAfter, n.retryAfter)
}

func (c *siteCaller) ended(how outcome) {
	c.w.clock.After(0, func() {
		switch {
		case c.gone:
		case how == served:
			c.to.Done(c.cached)
		default:
			c.to.Failed(c.retryAfter)
		}
	})
}
