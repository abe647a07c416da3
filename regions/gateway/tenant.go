package gateway

import (
	"cmp"
	"io"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// tenancy says which of the engines' state is kept apart for each tenant. A tenant is a team, or a key without a team.
type tenancy struct {
	root                        tenant.Secret
	shareCaches, shareSequences bool
	// hasSeveral reports that a tenant could find what another has left in a cache. Otherwise first is the only one, if any.
	hasSeveral bool
	first      string
}

// newTenancy returns the tenancy of a policy that replaces old, which may be nil. Tenants that have been removed still count,
// because the caches may hold their prompts.
func newTenancy(p *Policy, old *accessPolicy) tenancy {
	t := tenancy{root: tenant.Root(p.Keys.Secret("tenants")), shareCaches: p.ShareCaches, shareSequences: p.ShareSequences}
	if old != nil {
		t.hasSeveral, t.first = old.tenancy.hasSeveral, old.tenancy.first
	}
	if p.Keys == nil {
		return t
	}
	t.hasSeveral = t.hasSeveral || p.HasIssuers
	for id := range p.Keys.IDs() {
		if t.hasSeveral {
			break
		}
		name := tenantOf(p.Keys.Named(id))
		t.first = cmp.Or(t.first, name)
		t.hasSeveral = name != t.first
	}
	return t
}

// tenantOf returns the name of a key's tenant.
func tenantOf(key *keyring.Key) string {
	if key.Team != "" {
		return "team " + key.Team // cannot equal a key's ID, which has no spaces
	}
	return key.ID
}

// separate sets the secrets with which a request's fields are read and replaced.
func (t *tenancy) separate(inbound *requestState) {
	if inbound.key == nil {
		return
	}
	secret := t.root.Of(tenantOf(inbound.key))
	inbound.fields.IsReplaced = inbound.isSpilledIn()
	inbound.fields.Labels = secret
	if !t.shareCaches {
		inbound.fields.Caches = secret
	}
	if !t.shareSequences && !inbound.isSpilledIn() {
		inbound.fields.Sequences = secret
	}
	if t.hasSeveral && inbound.fields.Triton && !inbound.isSpilledIn() {
		inbound.fields.RequestIDs = secret
	}
	inbound.isOneOfSeveral = t.hasSeveral
	inbound.keepsCacheApart = t.hasSeveral && !t.shareCaches
	if inbound.keepsCacheApart && inbound.route.mayCountCacheHits() {
		inbound.ResponseWriter = &hitHider{ResponseWriter: inbound.ResponseWriter, account: &inbound.rec}
	}
}

// takesSalt reports whether a request is for the cache of one of several tenants, and is a JSON object with a prompt or reads a
// stored response. A single tenant gets no salt, because some routers cannot find the cached prompts of salted requests.
func (inbound *requestState) takesSalt() bool {
	hasPrompt := inbound.fields.HasMembers && !inbound.route.takesNoSlot() && inbound.route.frontend == core.OpenAI
	return inbound.keepsCacheApart && (hasPrompt || inbound.route.name == routeStoredResponse)
}

// mayCountCacheHits reports whether engines say in their responses on this route how much of a prompt was cached.
func (r route) mayCountCacheHits() bool {
	switch r.name {
	case routeChat, routeCompletions, routeMessages, routeResponses, routeStoredResponse, routeDecisions, routeExtra:
		return true
	default:
		return false
	}
}

// newMessageScanner returns a scanner that rejects the gRPC messages in which withOwnIDs would miss an ID. With
// several tenants, it also checks the names of the inputs.
func (inbound *requestState) newMessageScanner() peek.Messages {
	m := peek.Messages{Field: inbound.state.messageField, NeedsOrder: !inbound.fields.Sequences.IsShared()}
	m.NeedsIDFirst = !inbound.fields.RequestIDs.IsShared()
	if inbound.isOneOfSeveral {
		m.Input = func(name []byte) error {
			inbound.fields.RequireInput(name)
			return nil
		}
	}
	return m
}

// withOwnIDs returns a reader of gRPC messages in which the tenant's IDs of requests and sequences have replaced the client's.
func (inbound *requestState) withOwnIDs(messages io.Reader) io.Reader {
	sequences, requests := inbound.fields.Sequences, inbound.fields.RequestIDs
	if sequences.IsShared() && requests.IsShared() {
		return messages
	}
	return rewrite.LeadingFields(messages, func(start []byte) []byte { return requests.ReplaceRequestID(sequences.ReplaceSequence(start)) })
}
