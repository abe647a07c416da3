// Package operator is what operators see and change of a fleet's gossip by a daemon's admin
// API: the shared keys, revoked certificates, what members know of each other, and how far
// regions are apart.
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
	"github.com/rhumb-lb/rhumb/regions/admin"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Key is a gossip key as the members hold it that are alive.
type Key struct {
	ID      string   `json:"id"`
	Members int      `json:"members"` // that are alive
	Sends   int      `json:"sends"`   // of them with it
	Lacks   []string `json:"lacks"`   // who does not hold it
}

// Change is what to do with a key.
type Change struct {
	// Key is a new key in base64; empty has the director make one. Only for adding.
	Key string `json:"key,omitempty"`
	// Force does it although members would be cut off. Not for adding.
	Force bool `json:"force,omitempty"`
}

// Revocation is a list of revoked certificates, PEM; none if it is empty.
type Revocation struct {
	List string `json:"list"`
}

// Revoked is what a revocation has ended.
type Revoked struct {
	Ends []override.Override `json:"ends"` // orders of who has no certificate any more
}

// Mount adds the calls to the admin API of who runs the node.
func Mount(m *admin.Mux, n *gossip.Node) {
	mountViews(m, n, time.Now)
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
		return Key{ID: s.String()}, status(n.AddKey(s))
	})
	m.Handle("POST /api/v1/gossip/keys/{id}/use", change(n.UseKey))
	m.Handle("POST /api/v1/gossip/keys/{id}/remove", change(n.RemoveKey))
	m.Handle("POST /api/v1/revoked", func(r *http.Request) (any, error) {
		var in Revocation
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		before := n.Overrides()
		if err := n.RevokeNext([]byte(in.List)); err != nil {
			return nil, status(err)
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

// change is a call that changes what is done with a key.
func change(do func(ring.ID, bool) error) admin.Handler {
	return func(r *http.Request) (any, error) {
		var in Change
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		id, err := ring.ParseID(r.PathValue("id"))
		if err != nil {
			return nil, admin.Invalid("%w", err)
		}
		return Key{ID: id.String()}, status(do(id, in.Force))
	}
}

// status says in HTTP's words what kind of error it is: 409 may pass by itself.
func status(err error) error {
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
