package admin

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/localname"
)

// tokens holds the accepted bearer tokens.
type tokens struct {
	full      *core.Token
	readOnly  *core.Token // may be nil
	generated bool
}

// newTokens returns nil if o requires no token.
func newTokens(o Options) *tokens {
	if o.Token == "" {
		return nil
	}
	return &tokens{full: core.NewToken(o.Token), readOnly: core.NewToken(o.ReadToken), generated: o.Generated}
}

// isFull reports whether r carries the admin token. t may be nil.
func (t *tokens) isFull(r *http.Request) bool {
	return t != nil && t.full.Shown(r.Header.Get("Authorization"))
}

// isReadOnly reports whether r carries the read-only token. t may be nil.
func (t *tokens) isReadOnly(r *http.Request) bool {
	return t != nil && t.readOnly != nil && t.readOnly.Shown(r.Header.Get("Authorization"))
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// OpenWhile waives a generated token while isKeyless returns true, except for requests through a proxy. It must be called
// before the Mux starts to serve.
func (m *Mux) OpenWhile(isKeyless func() bool) { m.isKeyless = isKeyless }

// Allows reports whether r carries a token that is sufficient for its method, or no token is required. A handler that
// streams its response calls it repeatedly, so that replacing a token also ends the streams opened with it.
func (m *Mux) Allows(r *http.Request) bool {
	t := m.tokens.Load()
	if t == nil || t.isFull(r) || isRead(r) && t.isReadOnly(r) {
		return true
	}
	return t.generated && (r.URL.Path == metricsPath || m.isKeyless != nil && m.isKeyless() && !localname.IsProxied(r))
}
