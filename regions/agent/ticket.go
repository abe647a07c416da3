package agent

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/ticket"
)

const ticketDomain fleet.Domain = "rhumb ticket key v1"

// openTickets prepares the agent to redeem the tickets that carry API keys across redirects.
func (a *Agent) openTickets() {
	keyID := func(token string) (string, bool) { return a.gateway.KeyID(token) } // the gateway is created later
	a.tickets = ticket.NewOpener(a.opts.Now(), keyID)
	a.ticketKey() // tickets can arrive before the first status is published
}

// ticketKey derives the ticket key pair for the agent's current certificate, starts using it, and
// returns the public key. Agents that share a certificate share the key pair, so a new replica can
// decrypt tickets before any director knows the replica. It returns nil if the agent is standalone.
func (a *Agent) ticketKey() []byte {
	if a.tickets == nil {
		return nil
	}
	key, err := a.tickets.SetSecret(a.gossip.Identity().DeriveSecret(ticketDomain))
	if err != nil {
		a.log.Error("cannot derive the key for redirect tickets; API keys will not survive redirects to this agent", "error", err)
	}
	return key
}

// redeem decrypts the redirect ticket of request r and returns the client's API key. It implements
// gateway.Options.Redeem.
func (a *Agent) redeem(sealed string, r *http.Request, now time.Time) (string, error) {
	return a.tickets.Open(sealed, ticket.Scope{Region: a.opts.Region, Method: r.Method, Path: r.URL.Path}, now)
}
