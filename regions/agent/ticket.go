package agent

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions/ticket"
)

const ticketDomain fleet.Domain = "rhumb ticket key v1"

// tickets opens the redirector's tickets for an agent that is part of a fleet.
type tickets struct {
	agent  *Agent
	opener *ticket.Opener
}

func newTickets(a *Agent) *tickets {
	keyID := func(token string) (string, bool) { return a.gateway.KeyID(token) } // the gateway is created later
	t := &tickets{agent: a, opener: ticket.NewOpener(a.opts.Now(), keyID)}
	t.publicKey() // tickets can arrive before the first status is published
	return t
}

// publicKey switches to the ticket key of the agent's current certificate and
// returns its public half. Agents that share a certificate share the key, so a
// new replica opens tickets before any director knows of it. It returns nil if t
// is nil.
func (t *tickets) publicKey() []byte {
	if t == nil {
		return nil
	}
	key, err := t.opener.SetSecret(t.agent.gossip.Identity().DeriveSecret(ticketDomain))
	if err != nil {
		t.agent.log.Error("redirect tickets are unavailable", "error", err)
	}
	return key
}

// redeem implements gateway.Options.Redeem.
func (t *tickets) redeem(sealed string, r *http.Request, now time.Time) (string, error) {
	return t.opener.Open(sealed, ticket.Scope{Region: t.agent.opts.Region, Method: r.Method, Path: r.URL.Path}, now)
}
