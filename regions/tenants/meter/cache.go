package meter

import "github.com/rhumb-lb/rhumb/internal/billing/usage"

// Cache tells whose prompts the cached tokens of a response may come from.
type Cache interface {
	// HasOwnHits reports whether they are known to come only from the request's own tenant. If isHit is set, because the response
	// has some, it may take seconds to find out.
	HasOwnHits(isHit bool) bool
	// WithOwnHits returns t without the cached tokens that may come from other tenants.
	WithOwnHits(t usage.Tokens) usage.Tokens
}

// SetCache records the source of the response that is about to be relayed. Every call must pass the same type.
func (a *Account) SetCache(c Cache) { a.cache.Store(c) }

// HasOwnHits calls that method of the response's [Cache]. Until there is one, it reports false, and any goroutine may call it.
func (a *Account) HasOwnHits(isHit bool) bool {
	c, ok := a.cache.Load().(Cache)
	return ok && c.HasOwnHits(isHit)
}

// WithOwnHits calls that method of the response's [Cache], if there is one.
func (a *Account) WithOwnHits(t usage.Tokens) usage.Tokens {
	if c, ok := a.cache.Load().(Cache); ok {
		return c.WithOwnHits(t)
	}
	return t
}

// HasCacheHit reports whether the value of a member "usage" counts any cached tokens.
func HasCacheHit(object []byte) bool {
	var m Meter
	m.Counts(UsageMember, object)
	return m.counts[fieldCached] > 0 || m.counts[fieldCacheRead] > 0
}
