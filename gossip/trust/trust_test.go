package trust

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Rejection errors name the signer and the claimed origin.
func TestRejectionNamesSignerAndOrigin(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	a, err := fleet.NewAuthority("test", now, 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	endpoint := core.Endpoint{Scheme: "http", Host: "192.0.2.1", Port: 80}
	if endpoint, err = core.ParseEndpoint(endpoint.URL()); err != nil {
		t.Fatal(err)
	}
	region, errRegion := a.Issue(fleet.Request{Role: fleet.RoleRegion, Name: "us-east", Grant: fleet.Grant{Endpoints: []core.Endpoint{endpoint}, MaxSlots: 64}}, now)
	director, errDirector := a.Issue(fleet.Request{Role: fleet.RoleDirector, Name: "ns1"}, now)
	if err := errors.Join(errRegion, errDirector); err != nil {
		t.Fatal(err)
	}
	status := func(id core.RegionID, slots int) []byte {
		b, err := wire.EncodeStatus(&core.Status{
			Region: id, Protocol: 1, Endpoints: []core.Endpoint{endpoint}, Models: []core.ModelStatus{{Name: "llama", Slots: core.Slots(slots)}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, c := range map[string]struct {
		by      *fleet.Identity
		origin  string
		kind    wire.Kind
		payload []byte
		reason  Reason
		says    []string
	}{
		"its own status":        {region, "us-east/a", wire.Kind_STATUS, status("us-east", 64), "", nil},
		"too many slots":        {region, "us-east/a", wire.Kind_STATUS, status("us-east", 65), Grant, []string{"64 slots", "llama"}},
		"another's name":        {region, "eu-west/a", wire.Kind_STATUS, status("eu-west", 1), Name, []string{`"eu-west/a"`, `region "us-east"`}},
		"another region":        {region, "us-east/a", wire.Kind_STATUS, status("eu-west", 1), Name, []string{`"eu-west"`, `"us-east"`}},
		"a director's status":   {director, "ns1", wire.Kind_STATUS, status("us-east", 1), Role, []string{`director "ns1"`}},
		"a region's keys":       {region, "us-east/a", wire.Kind_KEYRING, nil, Role, []string{`region "us-east"`}},
		"a director's keys":     {director, "ns1", wire.Kind_KEYRING, nil, "", nil},
		"no report of keys":     {region, "us-east/a", wire.Kind_KEYS, nil, Malformed, nil},
		"no distances":          {region, "us-east/a", wire.Kind_COORD, nil, Malformed, nil},
		"something of tomorrow": {region, "us-east/a", 99, []byte("new"), "", nil},
	} {
		body := &wire.Body{Kind: c.kind, Origin: c.origin, Epoch: 1, Version: 1, Payload: c.payload}
		raw, err := wire.EncodeBody(body)
		if err != nil {
			t.Fatal(err)
		}
		j := Judge(&wire.Envelope{Body: raw, Sig: c.by.Sign(fleet.EnvelopeDomain, raw)}, body, c.by.Cert, now)
		if j.Reason != c.reason {
			t.Errorf("%s: %q (%v), want %q", name, j.Reason, j.Err, c.reason)
		}
		for _, want := range c.says {
			if j.Err == nil || !strings.Contains(j.Err.Error(), want) {
				t.Errorf("%s: error %v does not contain %s", name, j.Err, want)
			}
		}
	}
}
