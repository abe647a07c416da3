package gateway

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// permit lets the proxy check an API key again when its request leaves a queue. It implements meter.Permit.
type permit struct {
	gateway *Gateway
	policy  *accessPolicy // the policy that accepted key
	key     *keyring.Key
}

// grantPermit skips JSON Web Tokens. They cannot be revoked, and their short lifetimes would fail honest requests.
func (g *Gateway) grantPermit(policy *accessPolicy, inbound *requestState) {
	if inbound.key != nil && !inbound.rec.IsCheck && !isSubject(inbound.key.ID) {
		inbound.permit = permit{g, policy, inbound.key}
		inbound.rec.Permit = &inbound.permit
	}
}

func (p *permit) IsWithdrawn(now time.Time) bool {
	key := p.keyUnder(p.gateway.policy.Load())
	return key == nil || key.Expired(now)
}

// keyUnder returns the key as a policy has it, or nil.
func (p *permit) keyUnder(latest *accessPolicy) *keyring.Key {
	if latest == p.policy || latest.keys == nil {
		return p.key
	}
	return latest.keys.Named(p.key.ID).WithHash(p.key.Hash)
}
