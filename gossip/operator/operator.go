// Package operator serves the gossip endpoints of the admin API: keys, certificate revocation,
// changes to API keys and routes, membership views and region-to-region RTTs.
//
// jobs.go serves the jobs, such as those of a CI system, that change keys with a credential of limited scope.
package operator

import (
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// Key describes the distribution of a gossip key among live members.
type Key struct {
	ID      string   `json:"id"`
	Members int      `json:"members"`                     // number of live members
	Sends   int      `json:"sends"`                       // members that use it as their primary key
	Lacks   []string `json:"lacks" jsonschema:"nullable"` // members that do not have it; null in the response to a change
}

// Change is the request body for adding, using or removing a key.
type Change struct {
	// Key is the base64 key to add. If empty, the director generates one.
	Key string `json:"key,omitempty"`
	// Force uses or removes a key even if that would disconnect members.
	Force bool `json:"force,omitempty"`
}

// Revocation is the request and response body for certificate revocation lists.
// List holds them in PEM form and is empty if there are none.
type Revocation struct {
	List string `json:"list"`
}

// Revoked is the response to submitting a revocation list.
type Revoked struct {
	Ends []override.Override `json:"ends"` // overrides canceled because their signer was revoked
}

// Mount registers the endpoints for n on m.
func Mount(m *admin.Mux, n *gossip.Node) {
	mountViews(m, n, time.Now)
	mountMembers(m, n)
	MountChanges(m, n)
	m.Handle("GET /api/v1/gossip/keys", func(*http.Request) (any, error) { return list(n), nil })
	m.Handle("POST /api/v1/gossip/keys", func(r *http.Request) (any, error) {
		var in Change
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		s := ring.New()
		if in.Key != "" {
			b, err := base64.StdEncoding.DecodeString(in.Key)
			if err != nil || len(b) != ring.Size {
				return nil, admin.Invalid("key must be %d bytes in base64; generate one with rhumb keygen gossip", ring.Size)
			}
			s = ring.Secret(b)
		}
		return Key{ID: s.String()}, httpError(n.AddKey(s))
	})
	m.Handle("POST /api/v1/gossip/keys/{id}/use", keyHandler(n.UseKey))
	m.Handle("POST /api/v1/gossip/keys/{id}/remove", keyHandler(n.RemoveKey))
	m.Handle("POST /api/v1/revoked", func(r *http.Request) (any, error) {
		var in Revocation
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		before := n.Overrides()
		if err := n.RevokeNext([]byte(in.List)); err != nil {
			return nil, httpError(err)
		}
		after, out := n.Overrides(), Revoked{Ends: []override.Override{}}
		for _, o := range before {
			if !o.Lifts && !slices.Contains(after, o) {
				out.Ends = append(out.Ends, o)
			}
		}
		return out, nil
	})
	m.Handle("GET /api/v1/revoked", func(*http.Request) (any, error) {
		var out Revocation
		for _, l := range n.Revoked() {
			out.List += string(l.MarshalPEM())
		}
		return out, nil
	})
}

func list(n *gossip.Node) []Key {
	out := []Key{}
	for _, k := range n.Keys() {
		out = append(out, Key{ID: k.ID.String(), Members: k.Members, Sends: k.Sends, Lacks: append([]string{}, k.Lacks...)})
	}
	return out
}

// keyHandler returns a handler that applies do to the key named in the path.
func keyHandler(do func(ring.ID, bool) error) admin.Handler {
	return func(r *http.Request) (any, error) {
		var in Change
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		id, err := ring.ParseID(r.PathValue("id"))
		if err != nil {
			return nil, admin.Invalid("%w", err)
		}
		return Key{ID: id.String()}, httpError(do(id, in.Force))
	}
}

// httpError attaches an HTTP status to err. It uses 409 for a change that may
// succeed when retried.
func httpError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ring.ErrRefused):
		return &admin.Error{Status: http.StatusConflict, Err: err}
	case errors.Is(err, gossip.ErrNotHere), errors.Is(err, fleet.ErrRefused), errors.Is(err, gossip.ErrNoKey), errors.Is(err, gossip.ErrInUse):
		return admin.Invalid("%w", err)
	}
	return err
}
