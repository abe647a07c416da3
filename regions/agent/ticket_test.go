package agent

import (
	"bytes"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// Tickets sealed to the key that a director receives work once, including those
// issued just before the agent's certificate is replaced.
func TestTicketsAcrossCertificateRenewal(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	pepper := make([]byte, keyring.HashSize)
	token, key, err := keyring.Make(pepper, keyring.Key{ID: "team"})
	if err != nil {
		t.Fatal(err)
	}
	if o.Keys, err = keyring.New(pepper, []keyring.Key{key}); err != nil {
		t.Fatal(err)
	}
	s := m.start(o, pods)
	const path = "/v2/models/llama/generate"
	var public []byte
	sealToNewKey := func() string {
		old := public
		rhumbtest.Eventually(t, testTimeout, func() bool {
			for _, r := range m.director.Snapshot().Reports {
				public = r.Status.TicketKey
			}
			return !bytes.Equal(public, old)
		}, "the director receives a new ticket key")
		sealed, err := ticket.Seal([][]byte{public}, ticket.Scope{Region: o.Region, Method: http.MethodPost, Path: path}, token, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return sealed
	}
	before := sealToNewKey()
	o.Gossip.Identity = m.gossip(o.Gossip.Name, fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: fleet.Grant{Endpoints: o.Endpoints}}).Identity
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	for _, sealed := range []string{before, sealToNewKey()} {
		for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
			res, text, err := s.do(http.MethodPost, s.url(ticket.Add(path, sealed)), unaryPrompt("q", 1))
			if err != nil || res.StatusCode != want {
				t.Fatalf("got %s, %v; want status %d", text, err, want)
			}
		}
	}
}
