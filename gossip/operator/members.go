package operator

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// Keyring describes the gossip keys of one live member. Both lists are empty until the member has
// reported them.
type Keyring struct {
	Member    string   `json:"member"`
	Installed []string `json:"installed"` // IDs of the keys in use, primary first
	File      []string `json:"file"`      // IDs of the keys in the member's key file, in order
	ReadOnly  bool     `json:"read_only"` // the member cannot write its key file
}

// Certificate describes the fleet certificate that one member signs with. Key and Expires are omitted
// until the member has reported.
type Certificate struct {
	Member  string    `json:"member"`
	Role    string    `json:"role"`
	Key     string    `json:"key,omitempty"` // ID of the certificate's public key
	Expires time.Time `json:"expires,omitzero"`
}

// mountMembers registers the endpoints that list each member's keys and certificate.
func mountMembers(m *admin.Mux, n *gossip.Node) {
	m.Handle("GET /api/v1/gossip/keyrings", func(*http.Request) (any, error) {
		out := []Keyring{}
		for _, h := range n.Keyrings() {
			out = append(out, Keyring{Member: h.Member, Installed: formatIDs(h.Held), File: formatIDs(h.Kept), ReadOnly: h.ReadOnly})
		}
		return out, nil
	})
	m.Handle("GET /api/v1/certificates", func(*http.Request) (any, error) {
		out := []Certificate{}
		for _, c := range n.Certificates() {
			x := Certificate{Member: c.Member, Role: string(c.Role), Expires: c.Expires}
			if !c.Expires.IsZero() {
				x.Key = c.KeyID.String()
			}
			out = append(out, x)
		}
		return out, nil
	})
}

func formatIDs(ids []ring.ID) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = id.String()
	}
	return out
}
