package proxy

import (
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// streamPrompts is the [answer.PromptWatcher] of a gRPC stream to a text model. The requests after the first
// may belong to other conversations.
type streamPrompts struct {
	x      *exchange
	placed atomic.Pointer[placedRequest] // nil while the stream goes to another region
}

// placedRequest is a copy of the request for which a stream's pod was chosen.
type placedRequest struct {
	request core.Query
	pod     core.PodID
}

// Leads makes the prompt of a message choose the next pod.
func (p *streamPrompts) Leads(message []byte) {
	if setPrompt := p.x.account.SetPrompt; setPrompt != nil {
		setPrompt(&p.x.req.Request, message)
	}
}

// Joins records that the current pod has the prompt of a message, so that the conversation's next turn finds that pod.
func (p *streamPrompts) Joins(message []byte) {
	account := p.x.account
	placed := p.placed.Load()
	if placed == nil || account.SetPrompt == nil {
		return
	}
	request := placed.request
	account.SetPrompt(&request.Request, message)
	p.x.proxy.local.Prefixes.Add(p.x.proxy.opts.Now(), string(placed.pod), &request.Request)
}
