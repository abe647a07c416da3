package gateway

import (
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/transport/heads"
)

// tenancy says which of the engines' state is kept apart for each tenant. A tenant is a team, or a key without a team.
type tenancy struct {
	root                        tenant.Secret
	shareCaches, shareSequences bool
	hasSeveral                  bool // a tenant could find what another has left in a cache
}

func newTenancy(p *Policy) tenancy {
	t := tenancy{root: tenant.Root(p.Keys.Secret("tenants")), shareCaches: p.ShareCaches, shareSequences: p.ShareSequences}
	if p.Keys == nil {
		return t
	}
	t.hasSeveral = p.HasIssuers
	first := ""
	for id := range p.Keys.IDs() {
		name := tenantOf(p.Keys.Named(id))
		if first != "" && name != first {
			t.hasSeveral = true
			break
		}
		first = name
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
	if t.hasSeveral && !t.shareCaches && !inbound.isSpilledIn() && inbound.route.mayCountCacheHits() {
		inbound.ResponseWriter = &hitHider{ResponseWriter: inbound.ResponseWriter, account: &inbound.rec}
	}
}

// takesSalt reports whether a request is for a tenant's cache, and is a JSON object with a prompt or reads a stored response.
func (inbound *requestState) takesSalt() bool {
	hasPrompt := inbound.fields.HasMembers && !inbound.route.takesNoSlot() && inbound.route.frontend == regions.OpenAI
	return !inbound.fields.Caches.IsShared() && (hasPrompt || inbound.route.name == routeStoredResponse)
}

// mayCountCacheHits reports whether engines say in their responses on this route how much of a prompt was cached.
func (r route) mayCountCacheHits() bool {
	switch r.name {
	case routeChat, routeCompletions, routeMessages, routeResponses, routeStoredResponse, routeExtra:
		return true
	default:
		return false
	}
}

// newMessageScanner returns a scanner that rejects the gRPC messages in which withOwnSequences would miss an ID.
func (inbound *requestState) newMessageScanner() peek.Messages {
	return peek.Messages{Field: inbound.state.messageField, NeedsOrder: !inbound.fields.Sequences.IsShared()}
}

// withOwnSequences returns a reader of gRPC messages in which the tenant's sequence IDs have replaced the client's.
func (inbound *requestState) withOwnSequences(messages io.Reader) io.Reader {
	if inbound.fields.Sequences.IsShared() {
		return messages
	}
	return rewrite.LeadingFields(messages, inbound.fields.Sequences.ReplaceSequence)
}

// hitHider removes the counts of cached tokens from a response, unless it came from the tenant's own cache. The proxy has
// read the counts before, so the bill has them.
type hitHider struct {
	http.ResponseWriter
	account *meter.Account
	json    *rewrite.JSON // nil unless the response is edited
	started bool
}

func (w *hitHider) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *hitHider) WriteHeader(status int) {
	w.started = status >= http.StatusOK
	if status == http.StatusOK && !w.account.HasOwnCache.Load() {
		if kind := heads.Get(w.Header(), "Content-Type"); strings.Contains(kind, "json") || strings.Contains(kind, "event-stream") {
			w.Header().Del("Content-Length")
			w.json = &rewrite.JSON{To: w.ResponseWriter, Edits: cacheHitEdits}
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *hitHider) Write(p []byte) (int, error) {
	if !w.started {
		w.WriteHeader(http.StatusOK)
	}
	if w.json == nil || w.account.HasOwnCache.Load() { // a stream may begin with comments, before it has a pod
		return w.ResponseWriter.Write(p)
	}
	return w.json.Write(p)
}
