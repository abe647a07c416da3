package answer

// PromptWatcher routes a stream's requests by their prompts. Its
// methods get a message with its header, and are called with the stream's lock held.
type PromptWatcher interface {
	// Leads is called by [Calls.Await] with the request for which the next pod is chosen. The message is nil if the
	// request was not parsed.
	Leads(message []byte)
	// Joins is called with each further request that is sent to the same pod.
	Joins(message []byte)
}

// reportLeaderLocked passes on the first waiting request of an idle stream.
func (c *Calls) reportLeaderLocked() {
	if c.opts.Prompts == nil {
		return
	}
	var message []byte
	if len(c.requests) > 0 {
		message = c.requests[0].frame
	}
	c.opts.Prompts.Leads(message)
}

// reportSentLocked passes on a request that is sent to the current pod, unless it is the first.
func (c *Calls) reportSentLocked(t *streamRequest) {
	if c.opts.Prompts != nil && c.body.hasLeader {
		c.opts.Prompts.Joins(t.frame)
	}
	c.body.hasLeader = true
}
